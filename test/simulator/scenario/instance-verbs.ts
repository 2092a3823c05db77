// The commands of a scenario for instances and their guests, and the lines that show their real state.

import type { Opcode } from '../../../src/ganeti/opcodes.ts';
import type { SimGaneti } from '../ganeti/administrator.ts';
import type { InstanceEntry } from '../ganeti/config.ts';
import { DAMAGE_TEXTS } from '../ganeti/guests.ts';
import { identifyStorage } from '../ganeti/hanging-storage.ts';
import { listNodeNames, type RealInstance } from '../ganeti/instances.ts';
import { installSiteHook } from '../ganeti/site-hooks.ts';
import { GUEST_WRITES, mustExist, NODE_PARTS, STORAGE_CLIENTS } from '../ganeti/state.ts';
import {
  forEachHost,
  parseChoice,
  parseDurationArgument,
  parseHostArgument,
  type Verb,
  VerbError,
  type Verbs,
} from './cluster.ts';

const RESULT_TAG_PREFIX = 'ganeti:watcher:autorepair:result:';

/** Commands for instances, their tags and their jobs. */
export const instanceVerbs: Verbs = {
  'tag-instance': tagVerb('INSTANCE TAG…', 'gnt-instance add-tags', 'instance', 'OP_TAGS_SET'),
  'untag-instance': tagVerb('INSTANCE TAG…', 'gnt-instance remove-tags', 'instance', 'OP_TAGS_DEL'),
  'tag-group': tagVerb('GROUP TAG…', 'gnt-group add-tags', 'nodegroup', 'OP_TAGS_SET'),
  'untag-group': tagVerb('GROUP TAG…', 'gnt-group remove-tags', 'nodegroup', 'OP_TAGS_DEL'),
  'forget-results': {
    usage: 'INSTANCE',
    description: 'gnt-instance remove-tags for all result tags of autorepair',
    act: ({ ganeti }, [name]) => {
      const fullName = findInstance(ganeti, name);
      const tags = ganeti.instances().find(({ entry }) => entry.name === fullName)?.entry.tags ?? [];
      const results = tags.filter((tag) => tag.startsWith(RESULT_TAG_PREFIX));
      if (results.length > 0) ganeti.changeTags('instance', fullName, 'OP_TAGS_DEL', results);
    },
  },
  'start-instance': instanceVerb('gnt-instance startup', { OP_ID: 'OP_INSTANCE_STARTUP' }),
  'force-start': instanceVerb('gnt-instance startup --reason=ha-force', {
    OP_ID: 'OP_INSTANCE_STARTUP',
    reason: [['gnt:user', 'ha-force', 0]],
  }),
  'start-paused': instanceVerb('gnt-instance startup --paused', {
    OP_ID: 'OP_INSTANCE_STARTUP',
    startup_paused: true,
  }),
  'stop-instance': {
    usage: 'INSTANCE [no-remember]',
    description: 'gnt-instance shutdown --ignore-offline',
    act: ({ ganeti }, [name, option]) => {
      const options = { ignore_offline_nodes: true, no_remember: option === 'no-remember' };
      ganeti.submit([
        { OP_ID: 'OP_INSTANCE_SHUTDOWN', instance_name: findInstance(ganeti, name), ...options },
      ]);
    },
  },
  'reboot-instance': instanceVerb('gnt-instance reboot', { OP_ID: 'OP_INSTANCE_REBOOT' }),
  'export-instance': {
    usage: 'INSTANCE HOST DURATION [noshutdown]',
    description:
      'gnt-backup export --long-sleep to this host; without LVM snapshots, the guest is stopped for DURATION',
    act: ({ world, ganeti }, [name, host = '', duration = '', option]) => {
      const options = {
        target_node: parseHostArgument(world, host).ganetiName,
        comment: String(parseDurationArgument(duration)),
        shutdown: option !== 'noshutdown',
      };
      ganeti.submit([{ OP_ID: 'OP_BACKUP_EXPORT', instance_name: findInstance(ganeti, name), ...options }]);
    },
  },
  'migrate-instance': moveVerb('gnt-instance migrate, to this host if one is given', {
    OP_ID: 'OP_INSTANCE_MIGRATE',
  }),
  'evacuate-instance': moveVerb('gnt-instance migrate --allow-failover, as gnt-node evacuate submits it', {
    OP_ID: 'OP_INSTANCE_MIGRATE',
    allow_failover: true,
  }),
  'clean-up-migration': moveVerb('gnt-instance migrate --cleanup', {
    OP_ID: 'OP_INSTANCE_MIGRATE',
    cleanup: true,
  }),
  'fail-over-instance': moveVerb('gnt-instance failover', { OP_ID: 'OP_INSTANCE_FAILOVER' }),
  'force-failover': moveVerb('gnt-instance failover --reason=ha-force', {
    OP_ID: 'OP_INSTANCE_FAILOVER',
    reason: [['gnt:user', 'ha-force', 0]],
  }),
  'force-failover-by-rapi': moveVerb('a failover through RAPI, with `?reason=ha-force`', {
    OP_ID: 'OP_INSTANCE_FAILOVER',
    reason: [
      ['gnt:user', 'ha-force', 0],
      ['gnt:library:rlib2:instances_name_failover', '', 0],
    ],
  }),
  'transfers-take': {
    usage: 'DURATION',
    description: 'new live migrations take DURATION to transfer the memory; initially 5s',
    act: ({ ganeti }, [duration = '']) => {
      ganeti.faults.transferMs = parseDurationArgument(duration);
    },
  },
  'post-hook-takes': {
    usage: 'HOST DURATION',
    description: 'a site-specific hook takes DURATION after each failover to this host',
    act: ({ world, ganeti: { faults } }, [host, duration = '']) => {
      installSiteHook(world, 'instance-failover-post');
      faults.postHookMs = {
        ...faults.postHookMs,
        [parseHostArgument(world, host).ganetiName]: parseDurationArgument(duration),
      };
    },
  },
  'start-takes': {
    usage: 'INSTANCE DURATION',
    description: 'each start of this instance takes DURATION from now on',
    act: ({ ganeti }, [name = '', duration = '']) => {
      const fullName = findEntry(ganeti.instances(), name).name;
      ganeti.faults.startMs = new Map(ganeti.faults.startMs).set(fullName, parseDurationArgument(duration));
    },
  },
  'shutdown-takes': {
    usage: 'INSTANCE DURATION',
    description: 'the guest needs DURATION to shut down when its node goes down; initially 1s',
    act: ({ ganeti }, [name = '', duration = '']) => {
      const fullName = findEntry(ganeti.instances(), name).name;
      ganeti.faults.shutdownMs = { ...ganeti.faults.shutdownMs, [fullName]: parseDurationArgument(duration) };
    },
  },
  'storage-hangs': {
    usage: 'INSTANCE [INSTANCE]',
    description: 'the pool or folder of the first instance hangs, except while the second, its server, runs',
    act: ({ ganeti }, names) => {
      const [client, server] = names.map((name) => findEntry(ganeti.instances(), name));
      ganeti.faults.hangingStorage ??= new Map();
      ganeti.faults.hangingStorage.set(identifyStorage(mustExist(client, 'instance')), {
        server: server?.name,
      });
    },
  },
  'storage-works': {
    usage: 'INSTANCE',
    description: 'its pool or folder answers again',
    act: ({ ganeti }, [name = '']) => {
      ganeti.faults.hangingStorage?.delete(identifyStorage(findEntry(ganeti.instances(), name)));
    },
  },
  'surveys-take': {
    usage: 'DURATION',
    description:
      'each node takes DURATION to report its free memory, and whether it has the files and bridges that instances need',
    act: ({ ganeti: { faults } }, [duration = '']) => {
      faults.surveyMs = parseDurationArgument(duration);
    },
  },
  'hook-takes': {
    usage: 'node-modify-pre|node-modify-post|instance-failover-pre DURATION',
    description: 'a site-specific hook in this directory takes DURATION on the master',
    act: ({ world, ganeti: { faults } }, [folder = '', duration = '']) => {
      installSiteHook(world, folder);
      faults.siteHookMs = { ...faults.siteHookMs, [folder]: parseDurationArgument(duration) };
    },
  },
  'resyncs-take': {
    usage: 'DURATION',
    description: 'new DRBD resyncs take DURATION; initially 10s',
    act: ({ ganeti }, [duration = '']) => {
      ganeti.faults.resyncMs = parseDurationArgument(duration);
    },
  },
  'drbd-notices-after': {
    usage: 'DURATION [DURATION]',
    description:
      'how long a DRBD primary (first value) and secondary (second value) take to notice a silent peer; initially 11s and 21s',
    act: ({ ganeti }, [primary = '', secondary = primary]) => {
      ganeti.faults.drbdNoticeMs = {
        Primary: parseDurationArgument(primary),
        Secondary: parseDurationArgument(secondary),
      };
    },
  },
  'replace-disks': {
    usage: 'INSTANCE [HOST]',
    description: 'gnt-instance replace-disks, with this host as the new secondary node, or with hail',
    act: ({ world, ganeti }, [name, host]) => {
      const target =
        host === undefined
          ? { iallocator: 'hail' }
          : { remote_node: parseHostArgument(world, host).ganetiName };
      const options = { mode: 'replace_new_secondary', ...target };
      ganeti.submit([
        { OP_ID: 'OP_INSTANCE_REPLACE_DISKS', instance_name: findInstance(ganeti, name), ...options },
      ]);
    },
  },
  'cut-mirrors': {
    usage: '[HOST…]',
    description: 'cuts only the DRBD network of these hosts; with no host, restores it',
    act: ({ world, ganeti }, hosts) =>
      ganeti.cutMirrors(hosts.map((host) => parseHostArgument(world, host).name)),
  },
  'drop-drbd-policy': {
    usage: '',
    description: 'Ganeti no longer asks for the fencing policy, as after a change of drbd:disk-custom',
    act: ({ ganeti }) => ganeti.changeDrbd({ hasPolicy: false }),
  },
  'drbd-protocol': {
    usage: 'A|B|C',
    description: 'all DRBD devices show this protocol from now on',
    act: ({ ganeti }, [protocol = 'C']) => ganeti.changeDrbd({ protocol }),
  },
  'fail-disk': {
    usage: 'INSTANCE HOST',
    description: 'the volume backing its DRBD device on this host fails',
    act: ({ world, ganeti }, [name, host = '']) =>
      ganeti.failDisk(findInstance(ganeti, name), parseHostArgument(world, host).name),
  },
  'resize-disk': guestVerb(
    'drbdsetup resize, which blocks each drbdsetup on its node while the I/O of the guest waits',
    (ganeti, name) => ganeti.resizeDisk(name),
  ),
  'kill-guest': guestVerb('its QEMU is killed', (ganeti, name) => ganeti.killGuest(name)),
  'kill-jobs': {
    usage: '[JOB]',
    description: 'the processes of all running jobs are killed, or only that of this job',
    act: ({ ganeti }, [id]) => ganeti.killJobs(id === undefined ? undefined : Number(id)),
  },
  'pause-guest': guestVerb('QEMU stops the guest, as after a disk error', (ganeti, name) =>
    ganeti.pauseGuest(name, 'io-error'),
  ),
  'guest-writes': {
    usage: `INSTANCE ${GUEST_WRITES.join('|')}`,
    description: 'what its writes do from now on, on any host; with hang, its QEMU does not answer',
    act: ({ ganeti }, [name, outcome]) =>
      ganeti.setGuestWrites(findInstance(ganeti, name), parseChoice(outcome, GUEST_WRITES)),
  },
  'qemu-answers-nonsense': guestVerb(
    'its QEMU reports an infinite migration time from now on',
    ({ faults }, name) => {
      faults.nonsenseQemus = new Set(faults.nonsenseQemus).add(name);
    },
  ),
  'huge-job': guestVerb('submits a job on it that fails, with a comment of 300 kB', (ganeti, name) =>
    ganeti.submit([
      { OP_ID: 'OP_TAGS_DEL', kind: 'instance', name, tags: ['none'], comment: 'x'.repeat(300_000) },
    ]),
  ),
  'qemu-stop': guestVerb("an administrator types stop in its QEMU's monitor", (ganeti, name) =>
    ganeti.pauseGuest(name, 'paused'),
  ),
  'qemu-cont': guestVerb("an administrator types cont in its QEMU's monitor", (ganeti, name) =>
    ganeti.continueGuest(name),
  ),
  'reboot-and-exit': guestVerb('the guest reboots with reboot_behavior=exit', (ganeti, name) =>
    ganeti.rebootAndExit(name),
  ),
  'user-shutdown': guestVerb('the guest switches itself off', (ganeti, name) =>
    ganeti.shutDownFromInside(name),
  ),
  'power-button': guestVerb('a script on its node sends system_powerdown', (ganeti, name) =>
    ganeti.pressPowerButton(name),
  ),
  'starts-fail': forEachHost('HOST…', 'no instance can start there', ({ faults }, { name }) =>
    faults.startsFail.add(name),
  ),
  'next-start-half-fails': forEachHost(
    'HOST…',
    'the next start there fails, and leaves a QEMU in prelaunch',
    ({ faults }, { name }) => faults.nextStartHalfFails.add(name),
  ),
  'starts-work': forEachHost('HOST…', 'instances can start there again', ({ faults }, { name }) =>
    faults.startsFail.delete(name),
  ),
  locks: {
    usage: 'none|nfs3|nfs4|rbd-weak-key',
    description:
      "a dead host's locks stay: on sharedfile disks until it boots (nfs3) or for 90 s (nfs4), on rbd disks for good",
    act: ({ ganeti }, [kind]) => {
      ganeti.faults.locks = parseChoice(kind, ['none', 'nfs3', 'nfs4', 'rbd-weak-key']);
    },
  },
  'lock-disk': {
    usage: 'INSTANCE [HOST]',
    description:
      'a process on this host that Ganeti does not know locks its disk file; with no host, the lock ends',
    act: ({ world, ganeti }, [name, hostName]) => {
      const instance = findInstance(ganeti, name);
      ganeti.faults.heldLocks ??= new Map();
      ganeti.faults.heldLocks.delete(instance);
      if (hostName === undefined) return;

      const host = parseHostArgument(world, hostName);
      ganeti.faults.heldLocks.set(instance, { host, boot: host.boot });
    },
  },
  'take-away': partVerb(
    'removes this resource from the hosts; queries cannot detect the loss of the last two',
    'add',
  ),
  'give-back': partVerb('restores this resource on the hosts', 'delete'),
  'storage-client': {
    usage: `${STORAGE_CLIENTS.join('|')} HOST…`,
    description: 'the NFS mount or Ceph key that the storage probe finds on these hosts',
    act: ({ world, ganeti: { faults } }, [word, ...hosts]) => {
      const client = parseChoice(word, STORAGE_CLIENTS);

      faults.storageClients ??= new Map();
      for (const host of hosts) faults.storageClients.set(parseHostArgument(world, host).ganetiName, client);
    },
  },
  'pause-watcher': {
    usage: 'DURATION',
    description: 'gnt-cluster watcher pause',
    act: ({ ganeti }, [duration = '']) => ganeti.pauseWatcher(parseDurationArgument(duration)),
  },
  'activate-disks': instanceVerb('gnt-instance activate-disks: DRBD updates a copy that is behind', {
    OP_ID: 'OP_INSTANCE_ACTIVATE_DISKS',
  }),
  'instance-jobs': {
    usage: 'normal|slow|failing|stuck|waiting|without-resources',
    description:
      'how jobs that change instances behave from now on (tag changes still succeed); with waiting, they hold their node locks and wait for a job that builds a mirror',
    act: ({ faults }, [mode]) => {
      const modes = ['normal', 'slow', 'failing', 'stuck', 'waiting', 'without-resources'] as const;
      faults.instanceJobs = parseChoice(mode, modes);
    },
  },
  hail: {
    usage: 'works|hangs|refuses',
    description: 'what hail does from now on, when ganeti-ha asks it',
    act: ({ ganeti }, [mode]) => {
      ganeti.faults.hail = parseChoice(mode, ['works', 'hangs', 'refuses']);
    },
  },
  instances: {
    usage: '',
    description: 'the log shows where each instance really runs, and where its data really is',
    act: ({ world, ganeti }) => {
      for (const line of describeRealInstances(ganeti)) world.log(undefined, line);
    },
  },
};

function tagVerb(
  usage: string,
  description: string,
  kind: 'instance' | 'nodegroup',
  opId: 'OP_TAGS_SET' | 'OP_TAGS_DEL',
): Verb {
  return {
    usage,
    description,
    act: ({ ganeti }, [name, ...tags]) => {
      if (tags.length === 0) throw new VerbError('no tag was given');
      const fullName = kind === 'instance' ? findInstance(ganeti, name) : (name ?? '');
      ganeti.changeTags(kind, fullName, opId, tags);
    },
  };
}

function guestVerb(description: string, act: (ganeti: SimGaneti, name: string) => void): Verb {
  return {
    usage: 'INSTANCE',
    description,
    act: ({ ganeti }, [name]) => act(ganeti, findInstance(ganeti, name)),
  };
}

function instanceVerb(description: string, op: Opcode): Verb {
  return guestVerb(description, (ganeti, name) => ganeti.submit([{ ...op, instance_name: name }]));
}

function moveVerb(description: string, op: Opcode): Verb {
  return {
    usage: 'INSTANCE [HOST]',
    description,
    act: ({ world, ganeti }, [name, host]) => {
      const target = host === undefined ? {} : { target_node: parseHostArgument(world, host).ganetiName };
      ganeti.submit([{ ...op, instance_name: findInstance(ganeti, name), ...target }]);
    },
  };
}

/** Finds an instance by its full or short name. Throws VerbError. */
function findInstance(ganeti: SimGaneti, name: string | undefined): string {
  const names = ganeti.instances().map(({ entry }) => entry.name);
  const found =
    names.find((fullName) => fullName === name) ?? names.find((fullName) => fullName.split('.')[0] === name);
  if (found === undefined) throw new VerbError(`"${name ?? ''}" is not one of the instances`);
  return found;
}

/** Returns one line for each instance: its configuration, where it really runs, its data and its tags. */
export function describeRealInstances(ganeti: SimGaneti): readonly string[] {
  return ganeti.instances().map(describeInstance);
}

function describeInstance({ entry, runsOn, processes, copies, damages, suspendedOn }: RealInstance): string {
  const nodes = listNodeNames(entry).map((node) => node.split('.')[0]);
  const runs = runsOn.length === 0 ? 'runs nowhere' : `runs on ${runsOn.join(' and ')}`;
  const parts = [
    `${entry.name}: ${entry.disk_template} on ${nodes.join(' ')}, ${entry.admin_state}, ${runs}`,
  ];

  for (const { on, qemu } of processes) {
    if (qemu.status !== 'running') parts.push(`${qemu.status} on ${on}`);
  }
  for (const on of suspendedOn) parts.push(`I/O suspended on ${on}`);

  const data = copies.map(({ on, copy }) => {
    const isReinstalled = copy.installation > 1 && copy.state !== 'blank';
    return isReinstalled ? `${on} ${copy.state}, reinstalled` : `${on} ${copy.state}`;
  });
  parts.push(`data: ${data.join('; ')}`);

  for (const damage of damages) parts.push(`DAMAGE: ${DAMAGE_TEXTS[damage]}`);
  if (entry.tags.length > 0) parts.push(`tags: ${entry.tags.join(' ')}`);
  return parts.join('; ');
}

function partVerb(description: string, change: 'add' | 'delete'): Verb {
  return {
    usage: `${NODE_PARTS.join('|')} HOST…`,
    description,
    act: ({ world, ganeti: { faults } }, [word, ...hosts]) => {
      const part = parseChoice(word, NODE_PARTS);

      faults.lacking ??= new Map();
      for (const { ganetiName } of hosts.map((host) => parseHostArgument(world, host))) {
        const parts = faults.lacking.get(ganetiName) ?? new Set();
        parts[change](part);
        faults.lacking.set(ganetiName, parts);
      }
    },
  };
}

/** Returns the configuration of the instance with this short or full name. */
function findEntry(instances: readonly { readonly entry: InstanceEntry }[], name: string): InstanceEntry {
  const found = instances.find(({ entry }) => entry.name === name || entry.name.startsWith(`${name}.`));
  return mustExist(found, name).entry;
}
