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
  /** What ganeti-ha has begun does not go on, so the cluster is not called `acting`. */
  | 'stalls'
  /** It comes from what the nodes say about an instance. The health shows it at once, in spite of `afterMs`. */
  | 'of-guests'
  /** One stage of a node or an instance that is away. It is announced once, not at each stage. */
  | 'absence'
  /** An administrator has begun planned work, and knows of it. */
  | 'planned'
  /** Planned work brings it about. */
  | 'follows-plan'
  /** An administrator has lowered the protection. */
  | 'chosen'
  /** It makes lines of `gnt-ha check` fail, so these lines are not shown as a second problem. */
  | 'fails-check'
  /** It holds up no rehearsal and no rolling maintenance. Neither does any `event`. */
  | 'harmless';

/**
 * - `critical`: an instance is down or its data is in danger, a recovery is stuck, or no failure would be handled.
 * - `warning`: everything else, such as lost redundancy or planned work. It can wait until the morning.
 */
export type Severity = 'warning' | 'critical';

interface Meaning {
  readonly severity: Severity;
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
  GNH001: { severity: 'warning', title: 'unknown action', origin: 'command' },
  GNH002: { severity: 'critical', title: 'invalid parameter', origin: 'action' },
  GNH003: { severity: 'warning', title: 'not root', origin: 'command' },
  GNH004: { severity: 'warning', title: 'Ganeti is not installed', origin: 'action' },
  GNH005: { severity: 'warning', title: 'this node belongs to no Ganeti cluster', origin: 'monitor', is: ['fails-check'] },
  GNH006: { severity: 'warning', title: 'ssconf cannot be read', origin: 'monitor', is: ['fails-check'] },
  GNH007: { severity: 'warning', title: "this node's name in Ganeti is unknown", origin: 'monitor' },
  GNH008: { severity: 'warning', title: 'run state cannot be written', origin: 'action' },
  GNH009: { severity: 'warning', title: 'simulated condition', origin: 'monitor', is: ['fails-check'] },
  GNH010: { severity: 'warning', title: 'simulation file refused', origin: 'monitor', is: ['harmless'] },
  GNH011: { severity: 'warning', title: 'internal error', origin: 'monitor', is: ['stops-repairs', 'of-passes'] },

  GNH101: { severity: 'warning', title: 'not a master candidate', origin: 'action' },
  GNH102: { severity: 'critical', title: 'no quorum', origin: 'view', is: ['fails-check'] },
  GNH103: { severity: 'warning', title: 'newer configuration on another node', origin: 'action' },
  GNH104: { severity: 'warning', title: 'configuration of another candidate unknown', origin: 'action' },
  GNH105: { severity: 'warning', title: 'old master may still be up', origin: 'action' },
  GNH106: { severity: 'warning', title: 'master failover failed', origin: 'action' },
  GNH107: { severity: 'warning', title: 'master daemons did not start', origin: 'action' },
  GNH108: { severity: 'warning', title: 'master role moved by a manual failover', origin: 'command' },
  GNH109: { severity: 'critical', title: 'nodes disagree about the master', origin: 'monitor', is: ['fails-check'] },
  GNH110: { severity: 'warning', title: 'no node confirms the master', origin: 'action' },
  GNH111: { severity: 'critical', title: 'luxid or wconfd does not answer', origin: 'action' },
  GNH113: { severity: 'warning', title: 'an optional daemon does not answer', origin: 'monitor', is: ['harmless'] },
  GNH114: { severity: 'warning', title: 'master IP missing', origin: 'monitor' },
  GNH115: { severity: 'warning', title: 'job queue drained', origin: 'view', is: ['stalls', 'fails-check'] },
  GNH117: { severity: 'critical', title: 'master daemons could not be stopped', origin: 'event' },

  GNH201: { severity: 'warning', title: 'noded does not answer', origin: 'monitor', is: ['fails-check'] },
  GNH202: { severity: 'warning', title: 'confd does not answer', origin: 'monitor', is: ['fails-check'] },
  GNH204: { severity: 'warning', title: 'clone without notify', origin: 'monitor', is: ['harmless'] },
  GNH205: { severity: 'critical', title: 'fencing is off', origin: 'view', is: ['fails-check'] },
  GNH208: { severity: 'warning', title: 'noded or confd is busy', origin: 'monitor' },
  GNH209: { severity: 'warning', title: "another machine has a node's address", origin: 'monitor' },
  GNH210: { severity: 'warning', title: 'fencing is on in observe mode', origin: 'view', is: ['fails-check'] },

  GNH301: { severity: 'warning', title: 'cluster state unknown', origin: 'monitor', is: ['fails-check'] },
  GNH302: { severity: 'critical', title: 'luxid does not work', origin: 'monitor', is: ['fails-check'] },
  GNH303: { severity: 'critical', title: 'node lost but not fenced', origin: 'view', is: ['absence', 'fails-check'] },
  GNH304: { severity: 'critical', title: 'too many nodes failed at once', origin: 'view', is: ['absence', 'fails-check'] },
  GNH306: { severity: 'warning', title: 'node missing in Pacemaker, or its name is ambiguous', origin: 'view', is: ['absence', 'fails-check'] },
  GNH307: { severity: 'critical', title: 'offline job failed', origin: 'monitor', is: ['stalls'] },
  GNH308: { severity: 'warning', title: 'power job failed', origin: 'event' },
  GNH309: { severity: 'critical', title: 'state of a node unknown', origin: 'view', is: ['absence', 'fails-check'] },
  GNH310: { severity: 'warning', title: 'node came back before it was marked offline', origin: 'event' },
  GNH311: { severity: 'warning', title: 'cluster tag not understood', origin: 'view', is: ['harmless'] },
  GNH312: { severity: 'warning', title: 'traffic to a fenced node not blocked', origin: 'monitor', is: ['harmless'] },
  GNH313: { severity: 'warning', title: 'event log cannot be written', origin: 'monitor' },
  GNH314: { severity: 'warning', title: 'node is back with an old configuration', origin: 'monitor' },

  GNH320: { severity: 'warning', title: 'paused', origin: 'view', is: ['planned', 'fails-check'] },
  GNH321: { severity: 'warning', title: 'pauses cannot be read', origin: 'view', is: ['fails-check'] },
  GNH324: { severity: 'critical', title: 'only one master candidate is marked offline at a time', origin: 'view', is: ['absence', 'fails-check'] },

  GNH330: { severity: 'warning', title: 'node is back, and stays offline', origin: 'view', is: ['fails-check', 'absence', 'follows-plan'] },
  GNH333: { severity: 'warning', title: 'node is back, and cannot be set online', origin: 'monitor', is: ['fails-check', 'absence'] },
  GNH334: { severity: 'warning', title: 'job to set a node online failed', origin: 'event' },
  GNH335: { severity: 'warning', title: 'a node is in maintenance', origin: 'view', is: ['planned', 'chosen', 'fails-check'] },

  GNH345: { severity: 'critical', title: 'failed node still answers', origin: 'view', is: ['absence', 'fails-check'] },
  GNH346: { severity: 'critical', title: 'a recovery waits for another job', origin: 'monitor', is: ['stalls'] },
  GNH347: { severity: 'warning', title: 'no node can take the master role', origin: 'view', is: ['follows-plan', 'fails-check'] },
  GNH348: { severity: 'critical', title: 'no job slot for an offline job', origin: 'monitor', is: ['stalls'] },
  GNH349: { severity: 'critical', title: 'a job filter blocks an offline job', origin: 'monitor', is: ['stalls'] },

  GNH355: { severity: 'warning', title: 'the switchover did not wait for all jobs', origin: 'event' },
  GNH358: { severity: 'warning', title: 'promotion score not changed', origin: 'event' },

  GNH365: { severity: 'warning', title: "Ganeti's daemon settings cannot be changed", origin: 'monitor' },
  GNH366: { severity: 'warning', title: 'confd serves an old configuration', origin: 'monitor', is: ['fails-check'] },
  GNH368: { severity: 'warning', title: 'kvmd is not running', origin: 'monitor' },
  GNH370: { severity: 'warning', title: 'not enough time for all checks', origin: 'monitor' },
  GNH371: { severity: 'warning', title: 'disk full or read-only', origin: 'monitor', is: ['fails-check'] },

  GNH375: { severity: 'warning', title: 'the next failure would cause a loss of quorum', origin: 'view', is: ['follows-plan', 'fails-check'] },
  GNH376: { severity: 'warning', title: 'a node is down', origin: 'view', is: ['absence', 'follows-plan', 'fails-check'] },
  GNH377: { severity: 'warning', title: 'not set up', origin: 'view' },
  GNH378: { severity: 'critical', title: 'no master', origin: 'view', is: ['fails-check'] },
  GNH379: { severity: 'warning', title: 'a fence device is stopped', origin: 'view', is: ['fails-check'] },
  GNH380: { severity: 'warning', title: 'the master cannot be reached', origin: 'view' },
  GNH381: { severity: 'warning', title: 'a monitor is not running', origin: 'daemon', is: ['follows-plan'] },
  GNH382: { severity: 'warning', title: 'the next failure may not be handled', origin: 'daemon' },

  GNH385: { severity: 'warning', title: 'a node has not returned', origin: 'monitor', is: ['absence'] },
  GNH386: { severity: 'critical', title: 'a missing node is not known to be off', origin: 'monitor', is: ['absence'] },
  GNH387: { severity: 'warning', title: 'a node is shunned', origin: 'daemon' },
  GNH388: { severity: 'warning', title: 'a node might not be blocking a shunned node', origin: 'daemon' },
  GNH389: { severity: 'critical', title: 'a fence device is known to be wrong', origin: 'view', is: ['fails-check'] },

  GNH400: { severity: 'critical', title: 'repairs cannot be checked', origin: 'daemon', is: ['stops-repairs', 'of-passes'], afterMs: 60_000 },
  GNH401: { severity: 'warning', title: 'repair failed', origin: 'daemon' },
  GNH402: { severity: 'critical', title: 'no repair: the node may be up', origin: 'daemon', is: ['absence'], afterMs: 30_000 },
  GNH403: { severity: 'critical', title: 'no repair: last good copy', origin: 'daemon' },
  GNH404: { severity: 'warning', title: 'repair waits for free resources', origin: 'daemon' },
  GNH405: { severity: 'warning', title: 'repair tag not understood', origin: 'daemon', is: ['harmless'] },
  GNH406: { severity: 'critical', title: 'repair not submitted', origin: 'daemon', is: ['stops-repairs', 'of-passes'], afterMs: 60_000 },
  GNH407: { severity: 'warning', title: 'repairs stopped', origin: 'daemon' },
  GNH408: { severity: 'critical', title: 'maintenance daemon is not running', origin: 'view', is: ['stops-repairs'] },
  GNH409: { severity: 'critical', title: 'maintenance daemon is stuck or keeps restarting', origin: 'view', is: ['stops-repairs'] },
  GNH410: { severity: 'warning', title: 'not the master', origin: 'command' },
  GNH411: { severity: 'warning', title: 'repairs are already running', origin: 'daemon', is: ['stops-repairs', 'of-passes'], afterMs: 60_000 },
  GNH412: { severity: 'warning', title: 'instance name unknown or ambiguous', origin: 'command' },
  GNH414: { severity: 'critical', title: 'a job does not start', origin: 'daemon', is: ['stops-repairs'] },
  GNH415: { severity: 'warning', title: 'repairs are switched off', origin: 'view', is: ['chosen'] },
  GNH416: { severity: 'warning', title: 'a repair is taking too long', origin: 'daemon' },
  GNH417: { severity: 'warning', title: 'a job was aborted for a recovery', origin: 'event' },
  GNH420: { severity: 'warning', title: 'a node reports a fault', origin: 'daemon' },
  GNH421: { severity: 'warning', title: 'a node cannot diagnose itself', origin: 'daemon' },
  GNH430: { severity: 'critical', title: 'an instance runs twice', origin: 'daemon', is: ['of-guests', 'fails-check'] },
  GNH431: { severity: 'warning', title: 'a migration was interrupted', origin: 'daemon', is: ['of-guests'], afterMs: 30_000 },
  GNH432: { severity: 'warning', title: 'location of an instance unknown', origin: 'daemon', is: ['of-guests', 'absence'], afterMs: 30_000 },
  GNH433: { severity: 'critical', title: 'an instance is not running', origin: 'daemon', is: ['of-guests', 'absence'], afterMs: 30_000 },
  GNH434: { severity: 'critical', title: 'no failover: the other copy is old or incomplete', origin: 'daemon', is: ['of-guests'] },
  GNH435: { severity: 'warning', title: 'a mirror is behind', origin: 'daemon', is: ['of-guests', 'follows-plan'], afterMs: 60_000 },
  GNH436: { severity: 'warning', title: 'Ganeti has no runtime file for a guest', origin: 'daemon', is: ['of-guests'], afterMs: 30_000 },
  GNH437: { severity: 'warning', title: 'an instance keeps crashing', origin: 'daemon', is: ['harmless'] },
  GNH438: { severity: 'critical', title: 'DRBD has suspended the I/O of a guest', origin: 'monitor' },
  GNH450: { severity: 'warning', title: 'most nodes report the same fault', origin: 'daemon' },
  GNH451: { severity: 'warning', title: 'the master reports a fault, and keeps its role', origin: 'daemon' },
  GNH452: { severity: 'critical', title: 'a node has lost its storage, and is not fenced', origin: 'daemon' },

  GNH460: { severity: 'warning', title: 'a placement rule is broken', origin: 'event' },
  GNH461: { severity: 'warning', title: 'hail gives no advice', origin: 'event' },

  GNH470: { severity: 'warning', title: 'a notification is not delivered', origin: 'daemon', is: ['harmless'] },
} as const satisfies Record<string, Meaning>;

export type ReasonCode = keyof typeof MEANINGS;

/**
 * The meaning of a code never changes. `docs/reference/reasons/CODE.md` explains what happened, what was not done and what to do.
 * A test compares these pages with this table.
 */
export const REASONS: Readonly<Record<ReasonCode, Meaning>> = MEANINGS;

export function isReasonCode(text: string): text is ReasonCode {
  return Object.hasOwn(REASONS, text);
}

/** Returns a test for problems whose code has one of these traits, origins or severities. */
export function is(
  ...wanted: readonly (Trait | Origin | Severity)[]
): (problem: { readonly code: ReasonCode }) => boolean {
  return ({ code }) => {
    const { severity, origin, is: traits = [] } = REASONS[code];
    return [severity, origin, ...traits].some((found) => wanted.includes(found));
  };
}
