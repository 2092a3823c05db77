// What agents/ceph-shortcut finds and does. Each host has one OSD, and one client for all its guests.

import type { CommandOutcome } from '../../../src/env/env.ts';
import type { CephListing, Osd } from '../../../src/ganeti/ceph.ts';
import type { RbdDisk } from '../../../src/ganeti/shared-disks.ts';
import type { SimHost } from '../world/world.ts';
import type { Ganeti } from './state.ts';
import { getStorageClient } from './storage-clients.ts';

interface Request {
  readonly disks: readonly RbdDisk[];
  readonly osds: readonly Osd[];
  readonly clients: readonly string[];
}

/** The actions that Ceph refuses for each kind of key. */
const REFUSED: Readonly<Record<string, readonly string[]>> = {
  'profile-rbd': ['mark-down'],
  'weak-key': ['mark-down', 'blocklist'],
  'no-key': ['survey', 'mark-down', 'blocklist'],
};

/** Installs the program on all hosts. The waits that it saves are not simulated. */
export function installCephShortcut(ganeti: Ganeti): void {
  ganeti.world.programs.set('ceph-shortcut', (host, { args: [action = ''], input = '' }) => {
    const client = getStorageClient(ganeti, host.ganetiName);
    if (client === 'silent') return new Promise<never>(() => {});
    if (REFUSED[client]?.includes(action)) return exit(1, '', 'PermissionError: [Errno 13] access denied');

    const request: Request = JSON.parse(input);
    const act = { 'mark-down': markDown, blocklist }[action] ?? survey;
    return exit(0, JSON.stringify(act(ganeti, request, host)));
  });
}

function exit(code: number, stdout: string, stderr = ''): CommandOutcome {
  return { kind: 'exited', code, stdout, stderr, durationMs: 0 };
}

function toClientAddress({ address, boot }: SimHost): string {
  return `${address}:0/${boot}`;
}

function survey({ hosts }: Ganeti, { disks }: Request): CephListing {
  const osds = hosts.map(({ host }, id) => ({
    id,
    host: host.name,
    address: `${host.address}:6800/${host.boot}`,
    upFrom: host.boot,
  }));
  const watchers = disks.map(({ image }) =>
    hosts.filter(({ guests }) => guests.has(image)).map(({ host }) => toClientAddress(host)),
  );
  return { osds, watchers };
}

/** Like the real program, this function leaves out an OSD that has started again. */
function markDown({ hosts, world }: Ganeti, { osds }: Request, from: SimHost): readonly string[] {
  const same = osds.filter(({ id, upFrom }) => {
    const host = hosts[id]?.host;
    return host !== undefined && (!host.on || host.boot === upFrom);
  });

  for (const { id } of same) {
    const damage = hosts[id]?.host.on ? ': DAMAGE: a living OSD' : '';
    world.log(from, `osd.${id}${damage} is marked down`);
  }
  return same.map(({ id }) => String(id));
}

function blocklist({ hosts, world }: Ganeti, { clients }: Request, from: SimHost): readonly string[] {
  for (const client of clients) {
    const host = hosts.find((entry) => client.startsWith(`${entry.host.address}:`))?.host;
    const damage = host?.on && toClientAddress(host) === client ? ': DAMAGE: a living client' : '';
    world.log(from, `client.${host?.name}${damage} is blocklisted`);
  }
  return clients;
}
