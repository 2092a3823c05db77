// Invariant 17: if some online node could run a protected guest, the guest runs within five minutes.

import { RECOVERY, type Watched } from './violation.ts';

const LIMIT_MS = 300_000;
const LOOK_MS = 5_000;

/** Only for schedules in which every instance is protected, and nothing forbids a repair. */
export function watchRecovery({ simCluster: { world, ganeti }, report }: Watched): void {
  /** Since when this could have been so without a break. Key: a clause that names an instance and a node. */
  let chances = new Map<string, number>();
  const look = (): void => {
    const nowMs = world.clock.now();
    const down = ganeti
      .instances()
      .filter(({ entry, runsOn }) => entry.admin_state === 'up' && runsOn.length === 0);
    const clauses = down.flatMap(({ entry }) =>
      ganeti.listAbleNodes(entry).map((node) => `${entry.name} is down, although ${node} could run it`),
    );
    chances = new Map(clauses.map((clause) => [clause, chances.get(clause) ?? nowMs]));
    const [late] = [...chances].find(([, sinceMs]) => nowMs - sinceMs > LIMIT_MS) ?? [];
    if (late === undefined) {
      world.clock.after(LOOK_MS, look);
    } else {
      report(RECOVERY, `for five minutes ${late}`);
    }
  };
  look();
}
