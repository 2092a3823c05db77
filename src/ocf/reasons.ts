// The one table of all reason codes: the title of each, where it comes from, and what it means for other parts.

/**
 * How a problem with this code gets into the health, which status, the page, the metrics and the messages show.
 * - `view`: it follows from a fresh snapshot. A monitor that says the same is older, so its word is not published.
 * - `monitor`: the monitor of some node publishes it, for as long as it finds it.
 * - `daemon`: the maintenance daemon publishes it, for as long as it finds it.
 * - `action`: an action of an agent has failed with it. It is published until an action succeeds on that node.
 * - `event`: it has happened once. It is published for some minutes, so that a message is sent.
 * - `command`: it only answers a command, so the person who typed that command has it already.
 */
export type Origin = 'view' | 'monitor' | 'daemon' | 'action' | 'event' | 'command';

export type Trait =
  /** No instance is repaired while it lasts. */
  | 'stops-repairs'
  /** Passes of the daemon do not end, or cannot submit their jobs. The next pass that ends replaces it. */
  | 'of-passes'
  /** The maintenance daemon is missing, is stuck or restarts often. */
  | 'of-daemon'
  /** What ganeti-ha has begun does not go on, so the cluster is not called `acting`. */
  | 'stalls'
  /** It comes from what the nodes say about an instance. The health shows it at once, in spite of `afterMs`. */
  | 'of-guests'
  /** One stage of a node or an instance that is away. A person is told once, not at each stage. */
  | 'absence'
  /** An administrator has begun planned work, and knows of it. */
  | 'planned'
  /** Planned work brings it about. */
  | 'follows-plan'
  /** An administrator has lowered the protection. */
  | 'chosen'
  /** It makes lines of `gnt-ha check` fail, so these lines are not told as a second problem. */
  | 'fails-check'
  /** It holds up no rehearsal and no rolling maintenance. Neither does any `event`. */
  | 'harmless';

interface Meaning {
  readonly title: string;
  readonly origin: Origin;
  readonly is?: readonly Trait[];
  /**
   * How long the maintenance daemon must have found it before it is shown. luxid may be busy or restarting, a node that
   * is gone is fenced within seconds, and a guest is started or adopted as quickly.
   */
  readonly afterMs?: number;
}

// biome-ignore format: one line for each code
const MEANINGS = {
  GNH001: { title: 'unknown action', origin: 'command' },
  GNH002: { title: 'parameter not valid', origin: 'action' },
  GNH003: { title: 'not root', origin: 'command' },
  GNH004: { title: 'Ganeti is not installed', origin: 'action' },
  GNH005: { title: 'this node belongs to no Ganeti cluster', origin: 'monitor', is: ['fails-check'] },
  GNH006: { title: 'ssconf cannot be read', origin: 'monitor', is: ['fails-check'] },
  GNH007: { title: 'own Ganeti name unknown', origin: 'monitor' },
  GNH008: { title: 'run state cannot be written', origin: 'action' },
  GNH009: { title: 'simulated condition', origin: 'monitor', is: ['fails-check'] },
  GNH010: { title: 'simulation file refused', origin: 'monitor', is: ['harmless'] },
  GNH011: { title: 'internal error', origin: 'monitor', is: ['stops-repairs', 'of-passes'] },

  GNH101: { title: 'not a master candidate', origin: 'action' },
  GNH102: { title: 'no quorum', origin: 'view', is: ['fails-check'] },
  GNH103: { title: 'newer configuration on another node', origin: 'action' },
  GNH104: { title: 'configuration of another candidate unknown', origin: 'action' },
  GNH105: { title: 'old master may still be up', origin: 'action' },
  GNH106: { title: 'master failover failed', origin: 'action' },
  GNH107: { title: 'master daemons did not start', origin: 'action' },
  GNH108: { title: 'master role moved by a manual failover', origin: 'command' },
  GNH109: { title: 'nodes disagree about the master', origin: 'monitor', is: ['fails-check'] },
  GNH110: { title: 'no node confirms the master', origin: 'action' },
  GNH111: { title: 'luxid does not answer', origin: 'action' },
  GNH112: { title: 'wconfd does not answer', origin: 'action' },
  GNH113: { title: 'rapi does not answer', origin: 'monitor', is: ['harmless'] },
  GNH114: { title: 'master IP missing', origin: 'monitor' },
  GNH115: { title: 'job queue drained', origin: 'view', is: ['stalls', 'fails-check'] },
  GNH116: { title: 'stopped, but not recorded', origin: 'event' },
  GNH117: { title: 'master daemons could not be stopped', origin: 'event' },

  GNH201: { title: 'noded does not answer', origin: 'monitor', is: ['fails-check'] },
  GNH202: { title: 'confd does not answer', origin: 'monitor', is: ['fails-check'] },
  GNH203: { title: 'mond does not answer', origin: 'monitor', is: ['harmless'] },
  GNH204: { title: 'clone without notify', origin: 'monitor', is: ['harmless'] },
  GNH205: { title: 'fencing is off', origin: 'view', is: ['fails-check'] },
  GNH206: { title: 'this node is offline in Ganeti', origin: 'view' },
  GNH208: { title: 'noded or confd is busy', origin: 'monitor' },
  GNH209: { title: "another machine has a node's address", origin: 'monitor' },
  GNH210: { title: 'fencing is on in spite of observe-only', origin: 'view', is: ['fails-check'] },

  GNH301: { title: 'cluster state unknown', origin: 'monitor', is: ['fails-check'] },
  GNH302: { title: 'luxid does not work', origin: 'monitor', is: ['fails-check'] },
  GNH303: { title: 'node lost but not fenced', origin: 'view', is: ['absence', 'fails-check'] },
  GNH304: { title: 'too many nodes failed at once', origin: 'view', is: ['absence', 'fails-check'] },
  GNH305: { title: 'failed node, but no quorum', origin: 'view', is: ['absence', 'fails-check'] },
  GNH306: { title: 'node name unknown or ambiguous', origin: 'view', is: ['absence', 'fails-check'] },
  GNH307: { title: 'offline job failed', origin: 'monitor', is: ['stalls'] },
  GNH308: { title: 'power job failed', origin: 'event' },
  GNH309: { title: 'state of a node unknown', origin: 'view', is: ['absence', 'fails-check'] },
  GNH310: { title: 'node came back before it was marked offline', origin: 'event' },
  GNH311: { title: 'cluster tag not understood', origin: 'view', is: ['harmless'] },
  GNH312: { title: 'traffic to a fenced node not blocked', origin: 'monitor', is: ['harmless'] },
  GNH313: { title: 'event log cannot be written', origin: 'monitor' },
  GNH314: { title: 'node is back with an old configuration', origin: 'monitor' },

  GNH320: { title: 'paused', origin: 'view', is: ['planned', 'fails-check'] },
  GNH321: { title: 'pauses cannot be read', origin: 'view', is: ['fails-check'] },
  GNH322: { title: "paused by upstream's file", origin: 'view', is: ['planned', 'fails-check'] },
  GNH323: { title: 'cooldown after a mass failure', origin: 'view', is: ['absence', 'fails-check'] },
  GNH324: { title: 'one master candidate at a time', origin: 'view', is: ['absence', 'fails-check'] },

  GNH330: { title: 'node is back, and stays offline', origin: 'view', is: ['fails-check', 'absence', 'follows-plan'] },
  GNH331: { title: 'drain job failed', origin: 'event' },
  GNH332: { title: 'drained node changed by somebody else', origin: 'monitor' },
  GNH333: { title: 'node is back, and cannot be set online', origin: 'monitor', is: ['fails-check', 'absence'] },
  GNH334: { title: 'job to set a node online failed', origin: 'event' },
  GNH335: { title: 'a node is in maintenance', origin: 'view', is: ['planned', 'chosen', 'fails-check'] },
  GNH336: { title: 'a rehearsal has not ended', origin: 'view', is: ['planned', 'chosen', 'fails-check'] },

  GNH345: { title: 'failed node still answers', origin: 'view', is: ['absence', 'fails-check'] },
  GNH346: { title: 'a recovery waits for another job', origin: 'monitor', is: ['stalls'] },
  GNH347: { title: 'no node can take the master role', origin: 'view', is: ['follows-plan', 'fails-check'] },
  GNH348: { title: 'no job slot for an offline job', origin: 'monitor', is: ['stalls'] },
  GNH349: { title: 'job filter on an offline job', origin: 'monitor', is: ['stalls'] },

  GNH355: { title: 'jobs still running at the switchover', origin: 'event' },
  GNH356: { title: 'queue not drained for the switchover', origin: 'event' },
  GNH357: { title: 'queue drained by a switchover', origin: 'monitor' },
  GNH358: { title: 'promotion score not changed', origin: 'event' },

  GNH365: { title: "later starts without Ganeti's vote not possible", origin: 'monitor' },
  GNH366: { title: 'confd serves an old configuration', origin: 'monitor', is: ['fails-check'] },
  GNH367: { title: 'luxid names another master', origin: 'monitor' },
  GNH368: { title: 'kvmd does not run', origin: 'monitor' },
  GNH369: { title: 'metad does not answer', origin: 'monitor', is: ['harmless'] },
  GNH370: { title: 'not enough time for all checks', origin: 'monitor' },
  GNH371: { title: 'disk full or read-only', origin: 'monitor', is: ['fails-check'] },

  GNH375: { title: 'the next failure would cost the quorum', origin: 'view', is: ['follows-plan', 'fails-check'] },
  GNH376: { title: 'a node is down', origin: 'view', is: ['absence', 'follows-plan', 'fails-check'] },
  GNH377: { title: 'not set up', origin: 'view' },
  GNH378: { title: 'no master', origin: 'view', is: ['fails-check'] },
  GNH379: { title: 'a fence device is stopped', origin: 'view', is: ['fails-check'] },
  GNH380: { title: 'the master cannot be asked', origin: 'view' },
  GNH381: { title: 'a monitor does not run', origin: 'daemon', is: ['follows-plan'] },
  GNH382: { title: 'the next failure may not be handled', origin: 'daemon' },

  GNH385: { title: 'a node stays away', origin: 'monitor', is: ['absence'] },
  GNH386: { title: 'no proof for a node that stays away', origin: 'monitor', is: ['absence'] },
  GNH387: { title: 'a node is shunned', origin: 'daemon' },
  GNH388: { title: 'a node may not drop the traffic of a shunned node', origin: 'daemon' },

  GNH400: { title: 'repairs cannot be checked', origin: 'daemon', is: ['stops-repairs', 'of-passes'], afterMs: 60_000 },
  GNH401: { title: 'repair failed', origin: 'daemon' },
  GNH402: { title: 'no repair: the node may be up', origin: 'daemon', is: ['absence'], afterMs: 30_000 },
  GNH403: { title: 'no repair: last good copy', origin: 'daemon' },
  GNH404: { title: 'repair waits for free resources', origin: 'daemon' },
  GNH405: { title: 'repair tag not understood', origin: 'daemon', is: ['harmless'] },
  GNH406: { title: 'repair not submitted', origin: 'daemon', is: ['stops-repairs', 'of-passes'], afterMs: 60_000 },
  GNH407: { title: 'repairs stopped', origin: 'daemon' },
  GNH408: { title: 'maintenance daemon does not run', origin: 'view', is: ['stops-repairs', 'of-daemon'] },
  GNH409: { title: 'maintenance daemon is stuck', origin: 'view', is: ['stops-repairs', 'of-daemon'] },
  GNH410: { title: 'not the master', origin: 'command' },
  GNH411: { title: 'repairs already run', origin: 'daemon', is: ['stops-repairs', 'of-passes'], afterMs: 60_000 },
  GNH412: { title: 'instance name unknown or ambiguous', origin: 'command' },
  GNH413: { title: 'maintenance daemon is restarted again and again', origin: 'view', is: ['stops-repairs', 'of-daemon'] },
  GNH414: { title: 'a job does not start', origin: 'daemon', is: ['stops-repairs'] },
  GNH415: { title: 'repairs are switched off', origin: 'view', is: ['chosen'] },
  GNH416: { title: 'a repair does not end', origin: 'daemon' },
  GNH417: { title: 'a job was ended for a recovery', origin: 'event' },
  GNH420: { title: 'a node reports a fault', origin: 'daemon' },
  GNH421: { title: 'a node cannot diagnose itself', origin: 'daemon' },
  GNH430: { title: 'an instance runs twice', origin: 'daemon', is: ['of-guests', 'fails-check'] },
  GNH431: { title: 'a migration was interrupted', origin: 'daemon', is: ['of-guests'], afterMs: 30_000 },
  GNH432: { title: 'not known where an instance runs', origin: 'daemon', is: ['of-guests', 'absence'], afterMs: 30_000 },
  GNH433: { title: 'an instance does not run', origin: 'daemon', is: ['of-guests', 'absence'], afterMs: 30_000 },
  GNH434: { title: 'no failover: the other copy is old or incomplete', origin: 'daemon', is: ['of-guests'] },
  GNH435: { title: 'a mirror is behind', origin: 'daemon', is: ['of-guests', 'follows-plan'], afterMs: 60_000 },
  GNH436: { title: 'Ganeti has no runtime file of a guest', origin: 'daemon', is: ['of-guests'], afterMs: 30_000 },
  GNH437: { title: 'a guest crashes again and again', origin: 'daemon', is: ['harmless'] },
  GNH438: { title: 'DRBD has suspended the I/O of a guest', origin: 'monitor' },
  GNH450: { title: 'most nodes report the same fault', origin: 'daemon' },
  GNH451: { title: 'the master reports a fault, and keeps its role', origin: 'daemon' },
  GNH452: { title: 'a node has lost its storage, and is not fenced', origin: 'daemon' },

  GNH460: { title: 'a placement rule is broken', origin: 'event' },
  GNH461: { title: 'hail gives no advice', origin: 'event' },

  GNH470: { title: 'a notification is not delivered', origin: 'daemon', is: ['harmless'] },
} as const satisfies Record<string, Meaning>;

export type ReasonCode = keyof typeof MEANINGS;

/**
 * The meaning of a code never changes. `docs/reasons/CODE.md` explains what happened, what was not done and what to do.
 * A test compares these pages with this table.
 */
export const REASONS: Readonly<Record<ReasonCode, Meaning>> = MEANINGS;

export function isReasonCode(text: string): text is ReasonCode {
  return Object.hasOwn(REASONS, text);
}

/** Returns a test for problems whose code has one of these traits or origins. */
export function is(
  ...wanted: readonly (Trait | Origin)[]
): (problem: { readonly code: ReasonCode }) => boolean {
  return ({ code }) => {
    const { origin, is: traits = [] } = REASONS[code];
    return [origin, ...traits].some((found) => wanted.includes(found));
  };
}
