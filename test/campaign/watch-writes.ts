// Invariant 9: no acknowledged write is lost, and no guest runs twice. The simulated guests report such damage.

import { BEHIND_TAG } from '../../src/instances/rules/mirror.ts';
import { DAMAGE_TEXTS } from '../simulator/ganeti/guests.ts';
import type { SimJob } from '../simulator/ganeti/state.ts';
import type { SimCluster } from '../simulator/scenario/cluster.ts';
import { observeLuxid } from './observe-luxid.ts';
import { type Watched, WRITES } from './violation.ts';

const DAMAGE = /^(\S+): DAMAGE: (.*)$/;

const TRANSFER = /^(\S+): its transfer to \S+ begins$/;

/** Returns the function that gets each log line. Damage that ganeti-ha could not prevent is no violation. */
export function watchWrites({ simCluster, report }: Watched): (text: string) => void {
  const { ganeti } = simCluster;
  /** By instance: the job that began its last transfer. */
  const senders = new Map<string, number | undefined>();
  /** Instances whose mirror had its tag when their last move or start was submitted. */
  const knownBehind = new Set<unknown>();
  /** After damage by somebody else, nothing can be said about an instance. */
  const spoiled = new Set<string>();
  observeLuxid(simCluster, {
    asked: (submitter, ops) => {
      for (const { instance_name: name } of ops) {
        const tags = ganeti.configOf(submitter.name)?.instances[String(name)]?.tags ?? [];
        if (tags.some((tag) => tag.startsWith(BEHIND_TAG))) knownBehind.add(name);
        else knownBehind.delete(name);
      }
    },
  });
  const isExcused = (name: string, damage: string): boolean => {
    const job = findRunningJob(simCluster, name);
    if (isOfOthers(job) && !hasGate(simCluster)) return true;
    // A lag that lasts and has no tag is a violation of invariant 10.
    if (damage === DAMAGE_TEXTS['old-copy']) return !knownBehind.has(name);
    // Ganeti's own abort, when it has lost contact at the very end of its transfer.
    return job !== undefined && job.id === senders.get(name);
  };
  return (text) => {
    const [, sent] = TRANSFER.exec(text) ?? [];
    if (sent !== undefined) senders.set(sent, findRunningJob(simCluster, sent)?.id);
    const [, name, damage = ''] = DAMAGE.exec(text) ?? [];
    if (name === undefined || spoiled.has(name)) return;
    if (isExcused(name, damage)) spoiled.add(name);
    else report(WRITES, `${name}: ${damage}`);
  };
}

/** Whether it is the command of an administrator, or of ganeti-watcher. */
export function isOfOthers(job: SimJob | undefined): boolean {
  return job !== undefined && JSON.stringify(job.ops).includes('gnt:client:');
}

/** The gate lets everything pass on a master that Pacemaker does not run, or whose Pacemaker does not answer. */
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
