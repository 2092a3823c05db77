// The one table of all reason codes: the title of each, its way to a person, and what it means for other parts.

/**
 * How a problem with this code gets into the health, which status, the page, the metrics and the messages show.
 * - `view`: it follows from a fresh snapshot. A monitor that says the same is older, so its word is not published.
 * - `monitor`: the monitor of some node publishes it, for as long as it finds it.
 * - `daemon`: the maintenance daemon publishes it, for as long as it finds it.
 * - `action`: an action of an agent has failed with it. It is published until an action succeeds on that node.
 * - `event`: it has happened once. It is published for some minutes, so that a message is sent.
 * - `command`: it only answers a command, so the person who typed that command has it already.
 */
export type Way = 'view' | 'monitor' | 'daemon' | 'action' | 'event' | 'command';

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
  readonly way: Way;
  readonly is?: readonly Trait[];
  /**
   * How long the maintenance daemon must have found it before it is shown. luxid may be busy or restarting, a node that
   * is gone is fenced within seconds, and a guest is started or adopted as quickly.
   */
  readonly afterMs?: number;
}

// biome-ignore format: one line for each code
const MEANINGS = {
  GNH001: { title: 'unknown action', way: 'command' },
  GNH002: { title: 'parameter not valid', way: 'action' },
  GNH003: { title: 'not root', way: 'command' },
  GNH004: { title: 'Ganeti is not installed', way: 'action' },
  GNH005: { title: 'this node belongs to no Ganeti cluster', way: 'monitor', is: ['fails-check'] },
  GNH006: { title: 'ssconf cannot be read', way: 'monitor', is: ['fails-check'] },
  GNH007: { title: 'own Ganeti name unknown', way: 'monitor' },
  GNH008: { title: 'run state cannot be written', way: 'action' },
  GNH009: { title: 'simulated condition', way: 'monitor', is: ['fails-check'] },
  GNH010: { title: 'simulation file refused', way: 'monitor', is: ['harmless'] },
  GNH011: { title: 'internal error', way: 'monitor', is: ['stops-repairs', 'of-passes'] },

  GNH101: { title: 'not a master candidate', way: 'action' },
  GNH102: { title: 'no quorum', way: 'view', is: ['fails-check'] },
  GNH103: { title: 'newer configuration on another node', way: 'action' },
  GNH104: { title: 'configuration of another candidate unknown', way: 'action' },
  GNH105: { title: 'old master may still be up', way: 'action' },
  GNH106: { title: 'master failover failed', way: 'action' },
  GNH107: { title: 'master daemons did not start', way: 'action' },
  GNH108: { title: 'master role moved by a manual failover', way: 'command' },
  GNH109: { title: 'nodes disagree about the master', way: 'monitor', is: ['fails-check'] },
  GNH110: { title: 'no node confirms the master', way: 'action' },
  GNH111: { title: 'luxid does not answer', way: 'action' },
  GNH112: { title: 'wconfd does not answer', way: 'action' },
  GNH113: { title: 'rapi does not answer', way: 'monitor', is: ['harmless'] },
  GNH114: { title: 'master IP missing', way: 'monitor' },
  GNH115: { title: 'job queue drained', way: 'view', is: ['stalls', 'fails-check'] },
  GNH116: { title: 'stopped, but not recorded', way: 'event' },
  GNH117: { title: 'master daemons could not be stopped', way: 'event' },

  GNH201: { title: 'noded does not answer', way: 'monitor', is: ['fails-check'] },
  GNH202: { title: 'confd does not answer', way: 'monitor', is: ['fails-check'] },
  GNH203: { title: 'mond does not answer', way: 'monitor', is: ['harmless'] },
  GNH204: { title: 'clone without notify', way: 'monitor', is: ['harmless'] },
  GNH205: { title: 'fencing is off', way: 'view', is: ['fails-check'] },
  GNH206: { title: 'this node is offline in Ganeti', way: 'view' },
  GNH208: { title: 'noded or confd is busy', way: 'monitor' },
  GNH209: { title: "another machine has a node's address", way: 'monitor' },
  GNH210: { title: 'fencing is on in spite of observe-only', way: 'view', is: ['fails-check'] },

  GNH301: { title: 'cluster state unknown', way: 'monitor', is: ['fails-check'] },
  GNH302: { title: 'luxid does not work', way: 'monitor', is: ['fails-check'] },
  GNH303: { title: 'node lost but not fenced', way: 'view', is: ['absence', 'fails-check'] },
  GNH304: { title: 'too many nodes failed at once', way: 'view', is: ['absence', 'fails-check'] },
  GNH305: { title: 'failed node, but no quorum', way: 'view', is: ['absence', 'fails-check'] },
  GNH306: { title: 'node name unknown or ambiguous', way: 'view', is: ['absence', 'fails-check'] },
  GNH307: { title: 'offline job failed', way: 'monitor', is: ['stalls'] },
  GNH308: { title: 'power job failed', way: 'event' },
  GNH309: { title: 'state of a node unknown', way: 'view', is: ['absence', 'fails-check'] },
  GNH310: { title: 'node came back before it was marked offline', way: 'event' },
  GNH311: { title: 'cluster tag not understood', way: 'view', is: ['harmless'] },
  GNH312: { title: 'traffic to a fenced node not blocked', way: 'monitor', is: ['harmless'] },
  GNH313: { title: 'event log cannot be written', way: 'monitor' },
  GNH314: { title: 'node is back with an old configuration', way: 'monitor' },

  GNH320: { title: 'paused', way: 'view', is: ['planned', 'fails-check'] },
  GNH321: { title: 'pauses cannot be read', way: 'view', is: ['fails-check'] },
  GNH322: { title: "paused by upstream's file", way: 'view', is: ['planned', 'fails-check'] },
  GNH323: { title: 'cooldown after a mass failure', way: 'view', is: ['absence', 'fails-check'] },
  GNH324: { title: 'one master candidate at a time', way: 'view', is: ['absence', 'fails-check'] },

  GNH330: { title: 'node is back, and stays offline', way: 'view', is: ['fails-check', 'absence', 'follows-plan'] },
  GNH331: { title: 'drain job failed', way: 'event' },
  GNH332: { title: 'drained node changed by somebody else', way: 'monitor' },
  GNH333: { title: 'node is back, and cannot be set online', way: 'monitor', is: ['fails-check', 'absence'] },
  GNH334: { title: 'job to set a node online failed', way: 'event' },
  GNH335: { title: 'a node is in maintenance', way: 'view', is: ['planned', 'chosen', 'fails-check'] },
  GNH336: { title: 'a rehearsal has not ended', way: 'view', is: ['planned', 'chosen', 'fails-check'] },

  GNH345: { title: 'failed node still answers', way: 'view', is: ['absence', 'fails-check'] },
  GNH346: { title: 'a recovery waits for another job', way: 'monitor', is: ['stalls'] },
  GNH347: { title: 'no node can take the master role', way: 'view', is: ['follows-plan', 'fails-check'] },
  GNH348: { title: 'no job slot for an offline job', way: 'monitor', is: ['stalls'] },
  GNH349: { title: 'job filter on an offline job', way: 'monitor', is: ['stalls'] },

  GNH355: { title: 'jobs still running at the switchover', way: 'event' },
  GNH356: { title: 'queue not drained for the switchover', way: 'event' },
  GNH357: { title: 'queue drained by a switchover', way: 'monitor' },
  GNH358: { title: 'promotion score not changed', way: 'event' },

  GNH365: { title: "later starts without Ganeti's vote not possible", way: 'monitor' },
  GNH366: { title: 'confd serves an old configuration', way: 'monitor', is: ['fails-check'] },
  GNH367: { title: 'luxid names another master', way: 'monitor' },
  GNH368: { title: 'kvmd does not run', way: 'monitor' },
  GNH369: { title: 'metad does not answer', way: 'monitor', is: ['harmless'] },
  GNH370: { title: 'not enough time for all checks', way: 'monitor' },
  GNH371: { title: 'disk full or read-only', way: 'monitor', is: ['fails-check'] },

  GNH375: { title: 'the next failure would cost the quorum', way: 'view', is: ['follows-plan', 'fails-check'] },
  GNH376: { title: 'a node is down', way: 'view', is: ['absence', 'follows-plan', 'fails-check'] },
  GNH377: { title: 'not set up', way: 'view' },
  GNH378: { title: 'no master', way: 'view', is: ['fails-check'] },
  GNH379: { title: 'a fence device is stopped', way: 'view', is: ['fails-check'] },
  GNH380: { title: 'the master cannot be asked', way: 'view' },
  GNH381: { title: 'a monitor does not run', way: 'daemon', is: ['follows-plan'] },
  GNH382: { title: 'the next failure may not be handled', way: 'daemon' },

  GNH385: { title: 'a node stays away', way: 'monitor', is: ['absence'] },
  GNH386: { title: 'no proof for a node that stays away', way: 'monitor', is: ['absence'] },
  GNH387: { title: 'a node is shunned', way: 'daemon' },
  GNH388: { title: 'a node may not drop the traffic of a shunned node', way: 'daemon' },

  GNH400: { title: 'repairs cannot be checked', way: 'daemon', is: ['stops-repairs', 'of-passes'], afterMs: 60_000 },
  GNH401: { title: 'repair failed', way: 'daemon' },
  GNH402: { title: 'no repair: the node may be up', way: 'daemon', is: ['absence'], afterMs: 30_000 },
  GNH403: { title: 'no repair: last good copy', way: 'daemon' },
  GNH404: { title: 'repair waits for free resources', way: 'daemon' },
  GNH405: { title: 'repair tag not understood', way: 'daemon', is: ['harmless'] },
  GNH406: { title: 'repair not submitted', way: 'daemon', is: ['stops-repairs', 'of-passes'], afterMs: 60_000 },
  GNH407: { title: 'repairs stopped', way: 'daemon' },
  GNH408: { title: 'maintenance daemon does not run', way: 'view', is: ['stops-repairs', 'of-daemon'] },
  GNH409: { title: 'maintenance daemon is stuck', way: 'view', is: ['stops-repairs', 'of-daemon'] },
  GNH410: { title: 'not the master', way: 'command' },
  GNH411: { title: 'repairs already run', way: 'daemon', is: ['stops-repairs', 'of-passes'], afterMs: 60_000 },
  GNH412: { title: 'instance name unknown or ambiguous', way: 'command' },
  GNH413: { title: 'maintenance daemon is restarted again and again', way: 'view', is: ['stops-repairs', 'of-daemon'] },
  GNH414: { title: 'a job does not start', way: 'daemon', is: ['stops-repairs'] },
  GNH415: { title: 'repairs are switched off', way: 'view', is: ['chosen'] },
  GNH416: { title: 'a repair does not end', way: 'daemon' },
  GNH417: { title: 'a job was ended for a recovery', way: 'event' },
  GNH420: { title: 'a node reports a fault', way: 'daemon' },
  GNH421: { title: 'a node cannot diagnose itself', way: 'daemon' },
  GNH430: { title: 'an instance runs twice', way: 'daemon', is: ['of-guests', 'fails-check'] },
  GNH431: { title: 'a migration was interrupted', way: 'daemon', is: ['of-guests'], afterMs: 30_000 },
  GNH432: { title: 'not known where an instance runs', way: 'daemon', is: ['of-guests', 'absence'], afterMs: 30_000 },
  GNH433: { title: 'an instance does not run', way: 'daemon', is: ['of-guests', 'absence'], afterMs: 30_000 },
  GNH434: { title: 'no failover: the other copy is old or incomplete', way: 'daemon', is: ['of-guests'] },
  GNH435: { title: 'a mirror is behind', way: 'daemon', is: ['of-guests', 'follows-plan'], afterMs: 60_000 },
  GNH436: { title: 'Ganeti has no runtime file of a guest', way: 'daemon', is: ['of-guests'], afterMs: 30_000 },
  GNH437: { title: 'a guest crashes again and again', way: 'daemon', is: ['harmless'] },
  GNH438: { title: 'DRBD has suspended the I/O of a guest', way: 'monitor' },
  GNH450: { title: 'most nodes report the same fault', way: 'daemon' },
  GNH451: { title: 'the master reports a fault, and keeps its role', way: 'daemon' },
  GNH452: { title: 'a node has lost its storage, and is not fenced', way: 'daemon' },

  GNH460: { title: 'a placement rule is broken', way: 'event' },
  GNH461: { title: 'hail gives no advice', way: 'event' },

  GNH470: { title: 'a notification is not delivered', way: 'daemon', is: ['harmless'] },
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

/** Returns a test for problems whose code has one of these traits or ways. */
export function is(...wanted: readonly (Trait | Way)[]): (problem: { readonly code: ReasonCode }) => boolean {
  return ({ code }) => {
    const { way, is: traits = [] } = REASONS[code];
    return [way, ...traits].some((found) => wanted.includes(found));
  };
}
