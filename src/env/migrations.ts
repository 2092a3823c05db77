// The migrations of stored data that need more than a line. src/env/formats.ts applies them.

/** Converts a node's DRBD state file of version 0.2.0, of which only the volumes written alone are kept. */
export function migrateDrbdState(older: unknown): object {
  const { recorded, unrecorded } = Object(older);
  return { ahead: { ...Object(recorded), ...Object(unrecorded) } };
}

const OBSOLETE_PROPERTY = /^ganeti-ha-drbd-(exempt$|guard-|stopped-|copy-)/;

/**
 * Converts the cluster properties of version 0.2.0. An `ahead` record keeps its form, and the other DRBD records
 * list no copy. A consent stays only if it has been used; otherwise the writes that it gave up count again.
 */
export function migrateDrbdProperties(older: unknown): object {
  const properties = Object.entries<string>(Object(older)).filter(([name]) => !OBSOLETE_PROPERTY.test(name));
  const mapTimesByVolume = (word: string): ReadonlyMap<string | undefined, string | undefined> => {
    const records = properties.map(([, value]) => value.split(' ')).filter(([first]) => first === word);
    return new Map(records.map(([, since, volume]) => [volume, since]));
  };
  const ahead = mapTimesByVolume('ahead');
  const givenUp = mapTimesByVolume('given-up');

  const migrated = properties.flatMap(([name, value]) => {
    const [word, since, volume, node] = value.split(' ');
    if (!name.startsWith('ganeti-ha-drbd-ahead-') || !givenUp.has(volume)) return [[name, value]];
    if (word === 'ahead') return [[name, `ahead ${givenUp.get(volume)} ${volume} ${node} accepted`]];

    return ahead.has(volume) ? [] : [[name, `ahead ${since} ${volume} ${node}`]];
  });
  return Object.fromEntries(migrated);
}
