// The migrations of stored data that need more than a line. src/env/formats.ts applies them.

/** Converts a node's DRBD state file of version 0.2.0, of which only the volumes written alone are kept. */
export function migrateDrbdState(older: unknown): object {
  const { recorded, unrecorded } = Object(older);
  return { ahead: { ...Object(recorded), ...Object(unrecorded) } };
}

/** Matches `NAME=VALUE` of the old DRBD records, the daily limit on power-ons, and a provisional offline record. */
const OBSOLETE_PROPERTY = /^ganeti-ha-(drbd-(exempt=|guard-|stopped-|copy-)|power-on-|offline-.* 0 0$)/;

/**
 * Converts the cluster properties of version 0.2.0. An `ahead` record keeps its form, and the other DRBD records
 * list no copy. A consent stays only if it has been used; otherwise the writes that it gave up count again.
 */
export function migrateDrbdProperties(older: unknown): object {
  const properties = Object.entries<string>(Object(older)).filter(
    (pair) => !OBSOLETE_PROPERTY.test(pair.join('=')),
  );
  const records = properties.map(([, value]) => value.split(' '));

  const migrated = properties.flatMap(([name, value]) => {
    const [word, since, volume, node] = value.split(' ');
    const [ahead, givenUp] = ['ahead', 'given-up'].map((kind) =>
      records.find((record) => record[0] === kind && record[2] === volume),
    );
    if (!name.startsWith('ganeti-ha-drbd-ahead-') || givenUp === undefined) return [[name, value]];
    if (word === 'ahead') return [[name, `ahead ${givenUp[1]} ${volume} ${node} accepted`]];

    return ahead !== undefined ? [] : [[name, `ahead ${since} ${volume} ${node}`]];
  });
  return Object.fromEntries(migrated);
}

/**
 * Converts the two instance tags of a maintenance that version 0.2.0 has begun. The tag `at` counts as the second
 * node that the instance has left, so that it is removed together with `home`.
 */
export function migrateDepartureTag(tag: string): string {
  return tag
    .replace(/^ocf:maintenance:home:/, 'ocf:repair:from:0:')
    .replace(/^ocf:maintenance:at:/, 'ocf:repair:from:999:at-');
}
