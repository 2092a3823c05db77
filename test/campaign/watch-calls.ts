// Invariants 3, 4, 5 and 7, checked when an action of an agent ends.

import { MASTER_STEPPED_DOWN_FILE } from '../../src/env/paths.ts';
import { isObserveOnly } from '../../src/permissions/rules/observe-only.ts';
import type { AgentInvocation, EndedCall } from '../simulator/pacemaker/model.ts';
import type { SimHost } from '../simulator/world/world.ts';
import type { Watched } from './violation.ts';
import { UNCHANGED_MS } from './watch-masters.ts';

const FINE = [0, 8, 190, 191];
const PROMOTED = [8, 191];
const NOT_RUNNING = 7;
/** Time limit for a stop if no master daemon runs or is starting. */
const QUICK_MS = 1_000;
/**
 * For this long after a move of the master role, answers may be outdated. ConfD reads its file again only after 5 s.
 */
const MOVED_MS = 20_000;
/**
 * For this long after the move, a failover may still wait for hanging nodes, two to four minutes each time. After
 * that it must have died.
 */
const FAILOVER_MS = 300_000;
const SSCONF_MASTER = '/var/lib/ganeti/ssconf_master_node';
const MASTER_DAEMONS = ['ganeti-luxid', 'ganeti-wconfd', 'ganeti-rapi'];

/** Returns a function that gives the time when an action on a host last ended without being killed. */
export function watchCalls({ simCluster, rules, report }: Watched): (name: string) => number | undefined {
  const { world, ganeti, pacemaker } = simCluster;
  /** The state when each call began. A node runs only one call of a resource at a time. */
  const truth = new Map<string, Truth>();
  /** Hosts where the clone instance was started, and in which boot. Some were started before the scenario began. */
  const started = new Map<string, number>(
    pacemaker.cloneOn().map((name) => [name, world.host(name)?.boot ?? 0]),
  );
  const endedMs = new Map<string, number>();
  const bootedMs = new Map<SimHost, number>();
  world.hooks.push({ booted: (host) => void bootedMs.set(host, world.clock.now()) });
  const isUpFor = (host: SimHost, ms: number): boolean =>
    world.clock.now() - (bootedMs.get(host) ?? Number.NEGATIVE_INFINITY) >= ms;
  let master = ganeti.masterByConfig();
  /** When the last move of the master role was noticed. */
  let movedMs = -FAILOVER_MS;
  /** When the configuration with the new master was distributed. */
  let pushedMs = -FAILOVER_MS;
  let seen = world.lines.length;

  interface Truth {
    readonly daemons: boolean;
    readonly holds: boolean;
    /** Whether the host is master by its own configuration. A host that is off may have a newer one. */
    readonly names: boolean;
    readonly works: boolean;
  }

  /**
   * Also searches the log. After a move, the next job of the old master can write another configuration with the same
   * serial. That hides the move.
   */
  function recordMoves(): void {
    const now = ganeti.masterByConfig();
    if (now !== master) movedMs = world.clock.now();
    master = now;
    for (; seen < world.lines.length; seen++) {
      const line = world.lines[seen];
      if (line?.text.startsWith('master by configuration: ')) {
        movedMs = Math.max(movedMs, line.ms);
        pushedMs = line.ms;
      }
    }
  }

  function truthOf(host: SimHost): Truth {
    recordMoves();
    const own = ganeti.configOf(host.name);
    return {
      daemons:
        ganeti.isStarting(host.name) ||
        MASTER_DAEMONS.some((daemon) => ganeti.daemonState(host.name, daemon) !== 'stopped'),
      holds: master === host.ganetiName,
      names: own?.nodes[own.cluster.master_node]?.name === host.ganetiName,
      works: ganeti.hostsWithLuxid().includes(host),
    };
  }

  const keyOf = ({ node, resource, action }: AgentInvocation): string => `${node} ${resource} ${action}`;
  const { faults } = pacemaker;
  faults.began = (call) => {
    const host = world.host(call.node);
    if (host !== undefined) truth.set(keyOf(call), truthOf(host));
  };
  faults.ended = (call) => {
    const host = world.host(call.node);
    const before = truth.get(keyOf(call));
    if (host === undefined || before === undefined || !host.on) return;
    const { node, resource, action, how, code, reason } = call;
    const description = `${resource} ${action} on ${node}`;
    if (how === 'timed-out') return report(7, `${description} was killed at its time limit`);
    // A killed agent has no result of its own. The scenario kills it at a step, or it dies with its Pacemaker.
    if (how === 'killed') return;
    endedMs.set(node, world.clock.now());
    const after = truthOf(host);
    switch (action) {
      case 'stop':
        stop(call, description, before);
        if (resource === 'ganeti-node') started.delete(node);
        return;
      case 'start':
      case 'promote':
        if (!FINE.includes(code)) return;
        if (resource === 'ganeti-node') {
          started.set(node, host.boot);
        } else if (action === 'promote' || !isPromotable()) {
          success(call, description, after);
        }
        return;
      case 'monitor':
        if (resource === 'ganeti-node') {
          nodeMonitor(call, description, host);
        } else {
          masterMonitor(call, `${description} (${reason})`, host, before, after);
        }
        return;
    }
  };

  function isPromotable(): boolean {
    return rules.masterForm === 'promotable';
  }

  function stop({ code, reason, beganMs }: EndedCall, description: string, before: Truth): void {
    if (code !== 0) report(3, `${description} failed: ${code} ${reason}`);
    const tookMs = world.clock.now() - beganMs;
    if (tookMs > QUICK_MS && !before.daemons) {
      report(3, `${description} took ${tookMs} ms although there was no daemon to stop`);
    }
  }

  function success({ beganMs }: EndedCall, description: string, after: Truth): void {
    // Another node may take the master role and stop luxid here just before this start ends. If the start failed
    // because of that, Pacemaker would ban the node. The next monitor notices the new master.
    if (!after.names && movedMs >= beganMs) return;
    // In observe mode the role only marks Ganeti's master, and the table of permissions forbids starting its daemons.
    const mustStartLuxid = !isObserveOnly(ganeti.validConfig().cluster.tags);
    if (!after.works && mustStartLuxid) report(5, `${description} succeeded, but luxid does not work there`);
    if (!after.names) {
      report(5, `${description} succeeded, but the Ganeti configuration there names another master`);
    }
  }

  function nodeMonitor({ code, intervalMs }: EndedCall, description: string, { name, boot }: SimHost): void {
    const isStarted = started.get(name) === boot;
    if (code === NOT_RUNNING && intervalMs > 0) {
      report(4, `${description} returned 7 although it was started`);
    }
    if (FINE.includes(code) && intervalMs === 0 && !isStarted) {
      report(4, `${description} returned ${code} although it was not started since the last boot`);
    }
  }

  /** What an exit code says about the master role. `none` includes a healthy instance that is not promoted. */
  function masterStatusOf(code: number): 'master' | 'none' | 'doubt' {
    if ((isPromotable() ? PROMOTED : FINE).includes(code)) return 'master';
    return code === NOT_RUNNING || FINE.includes(code) ? 'none' : 'doubt';
  }

  function masterMonitor(
    { code }: EndedCall,
    description: string,
    host: SimHost,
    before: Truth,
    after: Truth,
  ): void {
    // A host without quorum cannot learn of a new master. Pacemaker stops the role there for that reason.
    const sinceMovedMs = world.clock.now() - movedMs;
    if (!pacemaker.hasQuorum(host.name) || sinceMovedMs < MOVED_MS) return;
    // Ganeti cannot write the new master to a faulty disk.
    if (host.disk.fault !== undefined) return;
    const hasSteppedDown = host.disk.stat(MASTER_STEPPED_DOWN_FILE).kind === 'file';
    // If a failover died half-way, Ganeti's vote may choose the master with the lower serial. A failover first
    // distributes its configuration. If it waits for a hanging node, it stops the old master only minutes later.
    const isMoving = sinceMovedMs < FAILOVER_MS;
    const isMeant = after.names || (isMoving && isByFiles(host, host));
    const isAlone = (): boolean => after.works && isMeant && ganeti.hostsWithLuxid().length === 1;
    // Without noded the files of the host are not updated. Then its node agent learns of the new master only at its
    // next monitor, when it asks the other nodes.
    const isNodedDown = ganeti.daemonState(host.name, 'ganeti-noded') !== 'running';
    // The same is true if its disk could not be written at that time. Its node agent then asks the others once a
    // minute.
    const healedMs = healedSinceMove(host);
    const isUninformed =
      (isNodedDown && sinceMovedMs < MOVED_MS + rules.monitorMs) ||
      (healedMs !== undefined && world.clock.now() - healedMs < UNCHANGED_MS + rules.monitorMs);
    // This is rare. It is tested first, because `isStandoff` searches the whole log.
    const isFalse = masterStatusOf(code) === 'master' && !before.holds && !after.holds;
    if (isFalse && !isUninformed && !isAlone() && isNewMasterKnown(host) && !isStandoff(host)) {
      report(4, `${description} returned ${code}, but Ganeti's master is ${master}`);
    }
    const isRunning = before.holds && after.holds && before.works && after.works;
    // After a step-down the answer `not running` is correct, although the daemons run until the next master takes
    // over. While two failovers compete, neither has won if Ganeti's files here name another host.
    const isContested = (): boolean =>
      isMoving && world.hosts.some((peer) => peer !== host && isByFiles(host, peer));
    if (masterStatusOf(code) === 'none' && isRunning && !hasSteppedDown && !isContested()) {
      report(4, `${description} returned ${code}, but this node is the master and its luxid works`);
    }
  }

  /**
   * Returns when the disk became writable again. Returns undefined if it has always been writable since the last move
   * of the role.
   */
  function healedSinceMove({ name }: SimHost): number | undefined {
    let isWell = true;
    let healedMs: number | undefined;
    for (const { ms, text } of world.lines) {
      if (!/^> disk-/.test(text) || !text.split(' ').includes(name)) continue;
      const isHealed = text.startsWith('> disk-well');
      if (isHealed && !isWell && ms >= pushedMs) healedMs = ms;
      isWell = isHealed;
    }
    return healedMs;
  }

  /**
   * Whether hosts each name themselves master, so that none wins Ganeti's vote and luxid runs nowhere. This happens
   * after a manual failover that failed half-way. In partial mode the master monitor does not check daemons, so a
   * node agent must report the problem. It does so at its next full pass, within about a minute.
   */
  function isStandoff(host: SimHost): boolean {
    if (!isByFiles(host, host) || ganeti.hostsWithLuxid().length > 0) return false;
    if (world.clock.now() - movedMs < UNCHANGED_MS + rules.monitorMs) return true;
    return world.lines.some(
      ({ ms, text, host: by }) =>
        ms >= movedMs && (by === host.name ? text.includes('GNH109') : /GNH(?:109|30[12])/.test(text)),
    );
  }

  /**
   * Whether a running host that this host can ask names the new master. There may be none: all hosts with the new
   * configuration may be dead, or their ConfD may still be starting. Or the failover was killed before it wrote
   * ssconf, which decides Ganeti's vote.
   */
  function isNewMasterKnown(host: SimHost): boolean {
    const holder = world.hosts.find(({ ganetiName }) => ganetiName === master);
    return world.hosts.some((peer) => {
      const config = ganeti.configOf(peer.name);
      const names = config?.nodes[config.cluster.master_node]?.name;
      const canAnswer = peer === host || (world.connected(host, peer) && isUpFor(peer, MOVED_MS));
      const isVoteForHolder = holder !== undefined && isByFiles(peer, holder);
      return peer.on && names === master && isVoteForHolder && canAnswer;
    });
  }

  return (name) => endedMs.get(name);
}

/** Whether ssconf on the first host names the second host as master. */
function isByFiles({ disk }: SimHost, { ganetiName }: SimHost): boolean {
  const file = disk.read(SSCONF_MASTER);
  return file.kind === 'ok' && file.value.trim() === ganetiName;
}
