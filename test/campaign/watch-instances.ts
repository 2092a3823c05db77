// Invariant 8: the last good copy of the data is kept. Checked in the simulated world, not by asking Ganeti.

import type { SimGaneti } from '../simulator/ganeti/administrator.ts';
import type { SimHost } from '../simulator/world/world.ts';
import { observeLuxid } from './observe-luxid.ts';
import { DATA, type Watched } from './violation.ts';

type Truth = ReturnType<SimGaneti['instances']>[number];

/**
 * The possible age of the snapshot that a job is based on. A host that joined the membership after it could not be
 * seen.
 */
const SNAPSHOT_AGE_MS = 500;
/** If a job does its work this soon after its submission, no monitor could cancel it in time. */
const AT_ONCE_MS = 10_000;
const RING = /^corosync: ring \d+: ([^(]*)/;

/**
 * A copy that misses writes is outdated from then on. After a failover this can be the old primary's copy, although
 * only that copy has the last seconds of data. Ganeti accepts this loss.
 */
const GIVEN_UP = /^(\S+?): the copy here (?:falls behind|has diverged)/;

/** Log lines that report that an instance runs on another host, or that its data has changed. */
const CHANGE = /^(\S+?):? (?:runs here|empty disks|reinstalled|the copy here is removed)/;

export function watchInstances({ simCluster, report }: Watched): (text: string) => void {
  const { ganeti, world } = simCluster;
  const known = new Map<string, Truth>();
  for (const instance of ganeti.instances()) known.set(instance.entry.name, instance);
  /** For each host that booted during the scenario: when it joined a membership with each other host. */
  const joinedMs = new Map<string, Map<string, number>>();
  world.hooks.push({ booted: ({ name }) => void joinedMs.set(name, new Map()) });
  /** By instance: when luxid was asked for new disks, and on which master. */
  const asked = new Map<unknown, { readonly ms: number; readonly by: SimHost }>();
  observeLuxid(simCluster, {
    asked: (submitter, ops) => {
      for (const { OP_ID: id, instance_name: name } of ops) {
        if (id === 'OP_INSTANCE_RECREATE_DISKS') asked.set(name, { ms: world.clock.now(), by: submitter });
      }
    },
  });
  const isUnseen = (host: SimHost, name: string): boolean => {
    const job = asked.get(name);
    const joinedMsByPeer = joinedMs.get(host.name);
    if (job === undefined || joinedMsByPeer === undefined) return false;
    const seen = joinedMsByPeer.get(job.by.name);
    // The host was fenced and is on again, but the master cannot reach it.
    if (seen === undefined && !world.connected(job.by, host)) return true;
    return (seen === undefined || seen > job.ms - SNAPSHOT_AGE_MS) && world.clock.now() - job.ms < AT_ONCE_MS;
  };
  return (text) => {
    const ring = RING.exec(text)?.[1]?.trim().split(' ') ?? [];
    for (const hostName of ring) {
      const joinedMsByPeer = joinedMs.get(hostName);
      for (const peer of ring) {
        if (joinedMsByPeer?.has(peer) === false) joinedMsByPeer.set(peer, world.clock.now());
      }
    }
    const [, name] = CHANGE.exec(text) ?? GIVEN_UP.exec(text) ?? [];
    if (name === undefined) return;
    const before = known.get(name);
    const instance = ganeti.instances().find(({ entry }) => entry.name === name);
    if (before === undefined || instance === undefined) return;
    known.set(name, instance);
    // A start on an old copy is a matter of invariant 9.
    if (GIVEN_UP.test(text)) return;
    const kept = goodCopies(instance);
    const lost = goodCopies(before).filter((hostName) => !kept.includes(hostName));
    if (lost.length > 0 && kept.length === 0) {
      report(DATA, `${name}: the last good copy of its data, on ${lost.join(' ')}, is lost`);
    }
    if (!text.endsWith('empty disks')) return;
    // Uses the copies from before the change. Afterwards Ganeti no longer counts the old copies on other nodes.
    const living = goodCopies(before).filter((hostName) => {
      const host = world.host(hostName);
      return hostName === 'shared' || (host?.on === true && !isUnseen(host, name));
    });
    if (living.length > 0) report(DATA, `${name} gets empty disks while ${living.join(' ')} has a good copy`);
  };
}

/** Returns where the good copies of the current data are. Copies from before the last reinstallation do not count. */
function goodCopies({ copies }: Truth): readonly string[] {
  const good = copies.filter(({ copy }) => copy.state === 'good');
  const newest = Math.max(...good.map(({ copy }) => copy.installation));
  return good.filter(({ copy }) => copy.installation === newest).map(({ on }) => on);
}
