// Invariant 9: no acknowledged write is lost, and no guest runs twice. The simulated guests report such damage.

import { DAMAGE_TEXTS } from '../simulator/ganeti/guests.ts';
import type { SimJob } from '../simulator/ganeti/state.ts';
import type { SimCluster } from '../simulator/scenario/cluster.ts';
import { type Watched, WRITES } from './violation.ts';

const DAMAGE = /^(\S+): DAMAGE: (.*)$/;

const TRANSFER = /^(\S+): its transfer to \S+ begins$/;

/** Returns the function that gets each log line. Damage that ganeti-ha could not prevent is no violation. */
export function watchWrites({ simCluster, report }: Watched): (text: string) => void {
  /** By instance: the job that began its last transfer. */
  const senders = new Map<string, number | undefined>();
  /** After damage by somebody else, nothing can be said about an instance. */
  const spoiled = new Set<string>();
  const isExcused = (name: string, damage: string): boolean => {
    const job = findRunningJob(simCluster, name);
    const isPlainToSee = damage === DAMAGE_TEXTS['two-writers'] && seesAllProcesses(simCluster, name);
    if (isOfOthers(job) && !hasGate(simCluster) && !isPlainToSee) return true;
    if (damage === DAMAGE_TEXTS['old-copy']) {
      return hasConsent(simCluster, name) || isUnknowable(simCluster, name);
    }
    // Ganeti's own abort, when it has lost contact at the very end of its transfer.
    return job !== undefined && job.id === senders.get(name);
  };
  return (text) => {
    const [, sent] = TRANSFER.exec(text) ?? [];
    if (sent !== undefined) senders.set(sent, findRunningJob(simCluster, sent)?.id);
    const [, name, damage = ''] = DAMAGE.exec(text) ?? [];
    if (name === undefined || spoiled.has(name)) return;
    if (isExcused(name, damage)) {
      spoiled.add(name);
    } else {
      report(WRITES, `${name}: ${damage}`);
    }
  };
}

/** ganeti-ha itself does not decide whether there was a consent: the tag or the command must be there. */
function hasConsent({ world, ganeti }: SimCluster, name: string): boolean {
  const { instances, cluster } = ganeti.validConfig();
  const [short] = name.split('.');
  return (
    [...cluster.tags, ...(instances[name]?.tags ?? [])].includes('ocf:repair:prefer-availability') ||
    world.lines.some(
      ({ text }) => text.startsWith('> gnt-ha ') && text.includes(`--accept-old-copy ${short}`),
    )
  );
}

/** A secondary end believes in its connection for at most this long after its peer has begun to write alone. */
const UNNOTICED_MS = 21_000;

/**
 * Where a node has promised nothing, its secondary is the only witness. It cannot know of writes that were made alone
 * just before the death of that node.
 */
function isUnknowable({ world, ganeti }: SimCluster, name: string): boolean {
  const { copies = [] } = ganeti.instances().find(({ entry }) => entry.name === name) ?? {};
  const writer = world.host(copies.find(({ copy }) => copy.state === 'good')?.on ?? '');
  const alone = world.lines.findLast(({ text }) => text === `${name}: the copy here falls behind`);
  const death = world.lines.findLast(({ text }) => text === `${name} dies with its host`);
  if (writer === undefined || alone === undefined || death === undefined) return false;
  const promise = world.lines.findLast(
    ({ ms, text }) => ms <= alone.ms && text.startsWith(`cib: drbd-guard-${writer.ganetiName}`),
  );
  return promise?.text.endsWith(': guarded') !== true && death.ms - alone.ms <= UNNOTICED_MS;
}

/** Whether it is the command of an administrator, or of ganeti-watcher. */
export function isOfOthers(job: SimJob | undefined): boolean {
  return job !== undefined && JSON.stringify(job.ops).includes('gnt:client:');
}

/** Whether each master of an armed cluster can ask all nodes that have a process of the instance. */
function seesAllProcesses({ world, ganeti }: SimCluster, name: string): boolean {
  const { processes = [] } = ganeti.instances().find(({ entry }) => entry.name === name) ?? {};
  const masters = ganeti.hostsWithLuxid();
  const hosts = world.hosts.filter((host) => processes.some(({ on }) => on === host.name));

  const isArmed = !ganeti.validConfig().cluster.tags.includes('ocf:observe-only');
  const haveNoded = [...masters, ...hosts].every(
    (host) => ganeti.daemonState(host.name, 'noded') === 'running',
  );
  return (
    isArmed && haveNoded && masters.every((master) => hosts.every((host) => world.connected(master, host)))
  );
}

/** On a master that Pacemaker does not run, or whose Pacemaker does not answer, the gate knows only what it sees. */
function hasGate({ ganeti, pacemaker, faults }: SimCluster): boolean {
  return ganeti
    .hostsWithLuxid()
    .every(({ name }) => pacemaker.masterOn().includes(name) && !faults.hangingPacemaker.has(name));
}

/** Returns the newest job that executes an opcode on the instance. */
export function findRunningJob({ world, ganeti }: SimCluster, name: string): SimJob | undefined {
  return world.hosts
    .flatMap((host) => (host.on ? ganeti.jobsOn(host.name) : []))
    .filter(({ ops, opstatus }) =>
      ops.some((op, index) => op.instance_name === name && opstatus[index] === 'running'),
    )
    .toSorted((left, right) => left.id - right.id)
    .at(-1);
}
