// DRBD as programs see it: /proc/drbd, the parameter of its module, `drbdsetup` and `drbdmeta`.

import { FENCING_POLICY } from '../../../src/drbd/rules/device.ts';
import type { CommandOutcome } from '../../../src/env/env.ts';
import { exited } from '../pacemaker/crm-tools.ts';
import { FIRST_DRBD_PORT, instanceOfDisk, toVolumeName, VOLUME_GROUP } from './config-file.ts';
import {
  findMirrorEnd,
  findPeerHost,
  isPolicyEnforced,
  loseConnection,
  type MirrorEnd,
  readDiskState,
  resumeIo,
  takeDown,
} from './drbd-devices.ts';
import { findResyncPercent, getPeerTimeoutLeftMs, settleMirrors } from './mirrors.ts';
import type { Ganeti, GanetiHost } from './state.ts';

const HELPER_PARAMETER_FILE = '/sys/module/drbd/parameters/usermode_helper';

/** Installs the module and its programs on all hosts. A cluster without DRBD instances has neither. */
export function installDrbd(ganeti: Ganeti): void {
  const { world, hosts, hostState } = ganeti;
  for (const on of hosts) {
    on.host.disk.computed.set(
      '/proc/drbd',
      () => `version: 8.4.11\n${formatDevices(ganeti, on).join('\n')}\n`,
    );
    on.host.disk.computed.set(HELPER_PARAMETER_FILE, () => `${on.drbdHelper}\n`);
    on.host.disk.computedFolders.set('/sys/block/', () => listBackingVolumes(ganeti, on));
  }

  world.hooks.push({
    booted: (host) => {
      const options = host.disk.read('/etc/modprobe.d/zz-ganeti-ha.conf');
      const helper = options.kind === 'ok' ? /usermode_helper=(\S+)/.exec(options.value)?.[1] : undefined;
      hostState(host).drbdHelper = helper ?? '/bin/true';
    },
  });

  world.programs.set('drbdsetup', async (host, { args, timeoutMs }) => {
    const on = hostState(host);
    const endMs = world.clock.now() + timeoutMs;
    while (listEnds(on).some(({ device }) => device.isResizing)) {
      await world.clock.sleep(500);
      if (world.clock.now() > endMs) return exited(137, '');
    }
    return await runDrbdsetup(ganeti, on, args);
  });
  world.programs.set('drbdmeta', (host, { args }) => runDrbdmeta(ganeti, hostState(host), args));
  world.programs.set('sh', (host, { program, args: [, , file, value] }) => {
    if (file !== HELPER_PARAMETER_FILE || value === undefined) return { kind: 'not-found', program };
    hostState(host).drbdHelper = value;
    return exited(0, '');
  });
}

/** Returns the files in /sys/block that name the volumes below each attached device. */
function listBackingVolumes({ drbd }: Ganeti, on: GanetiHost): ReadonlyMap<string, string> {
  const files = new Map<string, string>();
  for (const name of on.drbd.keys()) {
    if (on.failedDisks.has(name)) continue;

    const folder = `/sys/block/drbd${drbd.minors.get(name)}/slaves`;
    const volume = `${VOLUME_GROUP}-${toVolumeName(name).replaceAll('-', '--')}`;
    files.set(`${folder}/dm-0/dm/name`, `${volume}\n`).set(`${folder}/dm-1/dm/name`, `${volume}_meta\n`);
  }
  return files;
}

function listEnds(on: GanetiHost): readonly MirrorEnd[] {
  return [...on.drbd].map(([name, device]) => ({ on, name, device }));
}

/** Returns the lines of /proc/drbd with the states, and with the progress of each resync (Linux, drbd_proc.c). */
export function formatDevices(ganeti: Ganeti, on: GanetiHost): readonly string[] {
  return listEnds(on).flatMap(({ name, device: { link, role, isStandAlone, isSuspended } }) => {
    const { connection, peerRole, peerDisk } = link ?? {
      connection: isStandAlone ? 'StandAlone' : 'WFConnection',
      peerRole: 'Unknown',
      peerDisk: on.peerOutdated.has(name) ? 'Outdated' : 'DUnknown',
    };
    const states = `cs:${connection} ro:${role}/${peerRole} ds:${readDiskState(on, name)}/${peerDisk}`;
    const flags = `${isStandAlone ? ' ' : ganeti.drbd.protocol} ${isSuspended ? 's' : 'r'}-----`;

    const percent = connection.startsWith('Sync') ? (findResyncPercent(ganeti, name) ?? 0) : undefined;
    const progress = percent === undefined ? [] : [`\t[>....] sync'ed: ${percent.toFixed(1)}% (1/1)M`];
    return [`${String(ganeti.drbd.minors.get(name)).padStart(2)}: ${states} ${flags}`, ...progress];
  });
}

/** Returns the local and the remote address of an end, or none if it has no network configuration. */
function findAddresses(ganeti: Ganeti, end: MirrorEnd): readonly string[] {
  const peer = findPeerHost(ganeti, end);
  const port = FIRST_DRBD_PORT + (ganeti.drbd.minors.get(end.name) ?? 0);
  return peer === undefined || end.device.isStandAlone
    ? []
    : [end.on, peer].map(({ host }) => `${host.address}:${port}`);
}

/** Returns the output of `drbdsetup show` for one device. */
function formatSettings(ganeti: Ganeti, end: MirrorEnd): string {
  const { on, name, device } = end;
  const [local, remote] = findAddresses(ganeti, end);
  const net = [
    `net {\n${device.allowsTwoPrimaries ? 'allow-two-primaries yes;\n' : ''}after-sb-0pri discard-zero-changes;`,
    `after-sb-1pri consensus;\n}\n_remote_host {\naddress ipv4 ${remote};\n}`,
  ];
  const disk = [
    `disk "/dev/${VOLUME_GROUP}/${toVolumeName(name)}";`,
    ...(device.hasPolicy ? [`disk {\nfencing ${FENCING_POLICY};\n}`] : []),
  ];

  return [
    `resource resource${ganeti.drbd.minors.get(name)} {`,
    ...(remote === undefined ? ['_this_host {'] : [...net, `_this_host {\naddress ipv4 ${local};`]),
    'volume 0 {',
    ...(on.failedDisks.has(name) ? [] : disk),
    '}\n}\n}\n',
  ].join('\n');
}

async function runDrbdsetup(
  ganeti: Ganeti,
  on: GanetiHost,
  args: readonly string[],
): Promise<CommandOutcome> {
  const [command, object = '', option] = args;
  const ends = listEnds(on);
  if (command === 'show') return exited(0, ends.map((end) => formatSettings(ganeti, end)).join(''));

  const end = ends.find(
    (known) =>
      object.replace(/^resource/, '') === String(ganeti.drbd.minors.get(known.name)) ||
      object === `ipv4:${findAddresses(ganeti, known)[0]}`,
  );
  if (end === undefined) return exited(10, '', `${object}: Failure: (158) Unknown resource`);

  const { name, device } = end;
  if (command === 'disk-options') {
    device.hasPolicy = isPolicyEnforced(on) || option === `--fencing=${FENCING_POLICY}`;
  } else if (command === 'outdate') {
    outdate(ganeti, on, name);
  } else if (command === 'resume-io') {
    resumeIo(ganeti, end);
  } else if (command === 'disconnect' && args.includes('--force')) {
    ganeti.world.log(on.host, `${name}: DRBD is disconnected by force`);
    device.isStandAlone = true;
    loseConnection(ganeti, end);
  } else if (command === 'down') {
    await ganeti.world.clock.sleep(getPeerTimeoutLeftMs(ganeti, on, name));
    const isDown = takeDown(ganeti, on, name);
    if (!isDown) return exited(11, '', 'Device is held open by someone');
  } else {
    return exited(20, '', `drbdsetup: ${command} is not simulated`);
  }

  settleMirrors(ganeti);
  return exited(0, '');
}

function outdate({ world }: Ganeti, on: GanetiHost, name: string): void {
  world.log(on.host, `${name}: the copy here is marked as outdated`);
  on.outdated.add(name);
}

/** Simulates the `drbdmeta` commands that ganeti-ha uses. */
function runDrbdmeta(
  ganeti: Ganeti,
  on: GanetiHost,
  [, , , path = '', , command, fields = '']: readonly string[],
): CommandOutcome {
  const name = instanceOfDisk(/([^/]*)_meta$/.exec(path)?.[1] ?? '');
  if (!on.copies.has(name)) return exited(20, '', `open(${path}) failed: No such file or directory`);
  if (findMirrorEnd(on, name) !== undefined) return exited(20, '', 'Device is configured!');

  if (command === 'outdate') outdate(ganeti, on, name);
  if (command === 'set-gi' && fields === '::::1:1') on.outdated.delete(name);
  return exited(0, command === 'dstate' ? `${readDiskState(on, name)}\n` : '');
}
