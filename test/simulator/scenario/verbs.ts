// The commands of a scenario. Those for faults and for instances are in faults.ts and instance-verbs.ts.

import { MAINTD_PID_FILE } from '../../../src/env/paths.ts';
import type { SimGaneti } from '../ganeti/administrator.ts';
import { RAPI_BOUND_FILE } from '../ganeti/daemons.ts';
import { BROKEN_MAINTD_FILE } from '../ganeti/ganeti.ts';
import { DIAGNOSE_DIR } from '../ganeti/ports.ts';
import type { SimHost } from '../world/world.ts';
import { cephDaemonVerbs } from './ceph-daemons.ts';
import {
  checkName,
  forEachHost,
  forHosts,
  onOffVerb,
  parseDurationArgument,
  parseHostArgument,
  type Verb,
  VerbError,
  type Verbs,
} from './cluster.ts';
import { faultVerbs } from './faults.ts';
import { instanceVerbs } from './instance-verbs.ts';
import { powerOffBySystemd } from './poweroff.ts';
import { receiverVerbs } from './receiver.ts';

/** The interval of ganeti-watcher in /etc/cron.d/ganeti. */
const CRON_MS = 300_000;

function killMaintd({ disk, pids }: SimHost): void {
  const owner = disk.read(MAINTD_PID_FILE);
  if (owner.kind === 'ok') pids.get(Number.parseInt(owner.value, 10))?.signal('SIGKILL');
}

/** Returns the object that a diagnose script prints for an argument of the verb `report`. */
function createDiagnoseReport(status: string | undefined): object {
  const details = 'simulated';
  if (status === 'fence') return { status: 'evacuate-failover', fence: true, details };
  if (status === 'live-repair') return { status, command: 'mend', details };
  return { status, details };
}

/** Commands for hosts: power, network, disks, clocks and `gnt-ha`. */
const hostVerbs: Verbs = {
  'power-off': forEachHost(
    'HOST…',
    'the power fails, and no fence device can switch it on',
    ({ world }, host) => {
      host.hasPowerFault = true;
      world.powerOff(host);
    },
  ),
  'switch-off': forEachHost('HOST…', 'a person switches it off at its BMC', ({ world }, host) =>
    world.powerOff(host),
  ),
  'power-on': forEachHost('HOST…', 'the host boots', ({ world }, host) => world.powerOn(host)),
  cut: forHosts('HOST…', 'these hosts can reach only each other', ({ world }, hosts) => world.cut(hosts)),
  'cut-primary': forHosts(
    'HOST…',
    'each loses its primary network; Corosync and DRBD continue on a second one',
    ({ world }, hosts) => world.cutPrimary(hosts),
  ),
  heal: forHosts('HOST…', 'the network of these hosts works again', ({ world }, hosts) => world.heal(hosts)),
  'disk-full': forEachHost('HOST…', 'its disk is full', (_, { disk }) => {
    disk.fault = 'full';
  }),
  'disk-read-only': forEachHost('HOST…', 'its disk is read-only', (_, { disk }) => {
    disk.fault = 'read-only';
  }),
  'run-full': forEachHost('HOST…', 'its /run is full; this replaces any disk fault', (_, { disk }) => {
    disk.fault = 'run-full';
  }),
  'disk-well': forEachHost('HOST…', 'its disk and its /run are writable again', (_, { disk }) => {
    disk.fault = undefined;
  }),
  skew: {
    usage: 'HOST DURATION|-DURATION',
    description: 'its clock is off by this amount',
    act: ({ world }, [name, duration = '']) => {
      const ms = parseDurationArgument(duration.replace(/^-/, ''));
      parseHostArgument(world, name).skewMs = duration.startsWith('-') ? -ms : ms;
    },
  },
  simulate: {
    usage: 'HOST CONDITION',
    description: 'creates this file in simulate.d',
    act: ({ world }, [name, condition = '']) =>
      parseHostArgument(world, name).disk.put(`/etc/ganeti-ha/simulate.d/${checkName(condition)}`, ''),
  },
  'stop-simulating': {
    usage: 'HOST CONDITION',
    description: 'the file is removed',
    act: ({ world }, [name, condition = '']) => {
      parseHostArgument(world, name).disk.remove(`/etc/ganeti-ha/simulate.d/${checkName(condition)}`);
    },
  },
  'kill-maintd': forEachHost('HOST…', 'its maintenance daemon is killed', (_, host) => killMaintd(host)),
  'break-maintd': forEachHost(
    'HOST…',
    'its maintenance daemon is killed, and from now on crashes at each start',
    (_, host) => {
      host.disk.put(BROKEN_MAINTD_FILE, '');
      killMaintd(host);
    },
  ),
  report: {
    usage: 'HOST SCRIPT ok|live-repair|evacuate|evacuate-failover|fence',
    description: 'its diagnose script reports this from now on',
    act: ({ world }, [name, script, status]) => {
      const { disk } = parseHostArgument(world, name);
      const file = `${DIAGNOSE_DIR}/${checkName(script ?? '')}`;
      disk.put(file, JSON.stringify(createDiagnoseReport(status)));
    },
  },
  'gnt-ha': {
    usage: 'HOST|master WORD…',
    description: 'runs gnt-ha there, or on the node that is currently the Ganeti master',
    act: ({ world, ganeti, gntHa }, [name, ...words]) => {
      const master = name === 'master' ? world.host(ganeti.masterByConfig()) : undefined;
      gntHa(master ?? parseHostArgument(world, name), words);
    },
  },
};

/** Commands for Pacemaker. */
const pacemakerVerbs: Verbs = {
  shutdown: forEachHost('HOST…', 'the host shuts down cleanly', ({ pacemaker }, { name }) =>
    pacemaker.shutdownHost(name),
  ),
  'systemctl-poweroff': forEachHost(
    'HOST…',
    'as under systemd: ganeti-shutdown.service is stopped, then Ganeti and Pacemaker stop in parallel',
    (cluster, host) => powerOffBySystemd(cluster, host, 0),
  ),
  'slow-poweroff': {
    usage: 'HOST DURATION',
    description: 'like systemctl-poweroff, but Ganeti and Pacemaker stop only after DURATION',
    act: (cluster, [host, duration = '']) =>
      powerOffBySystemd(cluster, parseHostArgument(cluster.world, host), parseDurationArgument(duration)),
  },
  'old-format': {
    usage: 'HOST',
    description: 'our cluster properties get format 1 there, as just after an upgrade from 0.2.0',
    act: ({ world, pacemaker }, [host]) => pacemaker.setOldFormat(parseHostArgument(world, host).name),
  },
  'edit-cib': {
    usage: 'HOST COUNT',
    description: 'a script there changes a custom cluster property COUNT times, even without quorum',
    act: ({ world, pacemaker }, [host, count]) =>
      pacemaker.editCib(parseHostArgument(world, host).name, Number(count)),
  },
  'stop-cluster': forEachHost(
    'HOST…',
    'Pacemaker and Corosync are stopped cleanly',
    ({ pacemaker }, { name }) => pacemaker.stop(name, { corosync: true }),
  ),
  'stop-pacemaker': forEachHost('HOST…', 'only Pacemaker is stopped cleanly', ({ pacemaker }, { name }) =>
    pacemaker.stop(name, { corosync: false }),
  ),
  'kill-cluster': forEachHost(
    'HOST…',
    'Pacemaker and Corosync are killed, and all other programs keep running',
    ({ pacemaker }, { name }) => pacemaker.killWithCorosync(name),
  ),
  'break-cluster': forEachHost(
    'HOST…',
    'like kill-cluster, and they do not start at boot either',
    ({ pacemaker }, { name }) => pacemaker.breakCorosync(name),
  ),
  'expect-votes': {
    usage: 'HOST COUNT',
    description: 'corosync-quorumtool -e COUNT',
    act: ({ world, pacemaker }, [host, votes]) =>
      pacemaker.setExpectedVotes(parseHostArgument(world, host), Number(votes)),
  },
  'quorum-device': {
    usage: 'on|off',
    description: 'the quorum device is started or stopped',
    act: ({ pacemaker }, [state]) => pacemaker.switchQuorumDevice(state === 'on'),
  },
  'rings-change': {
    usage: 'DURATION',
    description: 'for DURATION, Corosync forms a new ring with the same members every 4 s',
    act: ({ world, pacemaker }, [duration = '']) => {
      for (let ms = 0; ms < parseDurationArgument(duration); ms += 4_000) {
        world.clock.after(ms, pacemaker.formRingAgain);
      }
    },
  },
  'start-cluster': forEachHost('HOST…', 'Pacemaker and Corosync are started', ({ pacemaker }, { name }) =>
    pacemaker.start(name),
  ),
  standby: forEachHost('HOST…', 'the node enters standby', ({ pacemaker }, { name }) =>
    pacemaker.setStandby(name, true),
  ),
  unstandby: forEachHost('HOST…', 'the standby ends', ({ pacemaker }, { name }) =>
    pacemaker.setStandby(name, false),
  ),
  maintenance: forEachHost('HOST…', 'the node enters maintenance mode', ({ pacemaker }, { name }) =>
    pacemaker.setNodeMaintenance(name, true),
  ),
  unmaintenance: forEachHost('HOST…', 'the maintenance mode of the node ends', ({ pacemaker }, { name }) =>
    pacemaker.setNodeMaintenance(name, false),
  ),
  'maintenance-mode': onOffVerb('maintenance mode of the whole cluster', ({ pacemaker }, isOn) =>
    pacemaker.setMaintenanceMode(isOn),
  ),
  'stonith-enabled': onOffVerb('whether Pacemaker fences nodes', ({ pacemaker }, isOn) =>
    pacemaker.setStonithEnabled(isOn),
  ),
  disable: {
    usage: 'RESOURCE',
    description: 'pcs resource disable',
    act: ({ pacemaker }, [resource]) => pacemaker.disable(resourceOf(resource)),
  },
  enable: {
    usage: 'RESOURCE',
    description: 'pcs resource enable',
    act: ({ pacemaker }, [resource]) => pacemaker.enable(resourceOf(resource)),
  },
  move: {
    usage: 'RESOURCE HOST',
    description: 'pcs resource move',
    act: ({ world, pacemaker }, [resource, name]) =>
      pacemaker.move(resourceOf(resource), parseHostArgument(world, name).name),
  },
  ban: {
    usage: 'RESOURCE HOST',
    description: 'pcs resource ban',
    act: ({ world, pacemaker }, [resource, name]) =>
      pacemaker.ban(resourceOf(resource), parseHostArgument(world, name).name),
  },
  clear: {
    usage: 'RESOURCE',
    description: 'pcs resource clear',
    act: ({ pacemaker }, [resource]) => pacemaker.clear(resourceOf(resource)),
  },
  cleanup: {
    usage: 'RESOURCE',
    description: 'pcs resource cleanup',
    act: ({ pacemaker }, [resource]) => pacemaker.cleanup(resourceOf(resource)),
  },
  fence: {
    usage: 'HOST BY [reboot]',
    description: 'an administrator on BY fences it',
    act: ({ world, pacemaker }, [name, requester, mode]) =>
      pacemaker.fence(
        parseHostArgument(world, name).name,
        parseHostArgument(world, requester).name,
        mode === 'reboot' ? mode : 'off',
      ),
  },
  'confirm-fencing': {
    usage: 'HOST BY [TYPED]',
    description: 'an administrator on BY confirms that it is off, giving TYPED as its name',
    act: ({ world, pacemaker }, [name, requester, typed]) =>
      pacemaker.confirm(parseHostArgument(world, name).name, parseHostArgument(world, requester).name, typed),
  },
};

function resourceOf(name: string | undefined): 'ganeti-node' | 'ganeti-master' {
  if (name !== 'ganeti-node' && name !== 'ganeti-master') {
    throw new VerbError(`"${name ?? ''}" is not a resource`);
  }
  return name;
}

/** Commands for Ganeti, its daemons and its files. */
const ganetiVerbs: Verbs = {
  'master-failover': {
    usage: 'HOST [no-voting]',
    description: 'an administrator runs gnt-cluster master-failover there',
    act: ({ world, ganeti }, [name, mode]) =>
      ganeti.masterFailover(parseHostArgument(world, name).name, { noVoting: mode === 'no-voting' }),
  },
  'set-offline': forEachHost('HOST…', 'gnt-node modify -O yes --reason=ha-force', ({ ganeti }, { name }) =>
    ganeti.setOffline(name, true),
  ),
  'set-online': forEachHost('HOST…', 'gnt-node modify -O no', ({ ganeti }, { name }) =>
    ganeti.setOffline(name, false),
  ),
  drain: forEachHost('HOST…', 'gnt-node modify -D yes', ({ ganeti }, { name }) =>
    ganeti.setDrained(name, true),
  ),
  undrain: forEachHost('HOST…', 'gnt-node modify -D no', ({ ganeti }, { name }) =>
    ganeti.setDrained(name, false),
  ),
  demote: forEachHost('HOST…', 'gnt-node modify -C no', ({ ganeti }, { name }) =>
    ganeti.setCandidate(name, false),
  ),
  promote: forEachHost('HOST…', 'gnt-node modify -C yes', ({ ganeti }, { name }) =>
    ganeti.setCandidate(name, true),
  ),
  readd: forEachHost('HOST…', 'gnt-node add --readd', ({ ganeti }, { name }) => ganeti.readd(name)),
  'redist-conf': {
    usage: '',
    description: 'gnt-cluster redist-conf',
    act: ({ ganeti }) => ganeti.redistribute(),
  },
  'activate-master-ip': {
    usage: '',
    description: 'gnt-cluster activate-master-ip',
    act: ({ ganeti }) => ganeti.activateMasterIp(),
  },
  'add-tag': {
    usage: 'TAG',
    description: 'gnt-cluster add-tags',
    act: ({ ganeti }, [tag = '']) => ganeti.addClusterTag(tag),
  },
  'remove-tag': {
    usage: 'TAG',
    description: 'gnt-cluster remove-tags',
    act: ({ ganeti }, [tag = '']) => ganeti.removeClusterTag(tag),
  },
  'delay-job': {
    usage: 'HOST DURATION',
    description: 'a job holds the node lock for DURATION',
    act: ({ world, ganeti }, [name, duration = '']) => {
      ganeti.delayJob(parseDurationArgument(duration) / 1_000, [parseHostArgument(world, name).name]);
    },
  },
  'drain-queue': onOffVerb('gnt-cluster queue drain', ({ ganeti }, isOn) => ganeti.drainQueue(isOn)),
  'start-daemon': daemonVerb('it is started', (ganeti, host, daemon) => ganeti.startDaemon(host, daemon)),
  'stop-daemon': daemonVerb('it is stopped', (ganeti, host, daemon) => ganeti.stopDaemon(host, daemon)),
  'kill-daemon': daemonVerb('it is killed', (ganeti, host, daemon) => ganeti.killDaemon(host, daemon)),
  'hang-daemon': daemonVerb('it runs, but does not answer', (ganeti, host, daemon) =>
    ganeti.hangDaemon(host, daemon, 'suspended'),
  ),
  'slow-daemon': daemonVerb(
    'luxid or wconfd takes 30 s for each answer, also after a restart',
    (ganeti, host, daemon) => ganeti.slowDaemon(host, daemon, 30_000),
  ),
  'spoil-daemon': daemonVerb('it answers all requests with an error', (ganeti, host, daemon) =>
    ganeti.hangDaemon(host, daemon, 'refusing'),
  ),
  'wake-daemon': daemonVerb('it works again', (ganeti, host, daemon) => ganeti.wakeDaemon(host, daemon)),
  'remove-pid-file': daemonVerb(
    'its pid file is removed, so that it can start after a kill',
    (ganeti, host, daemon) => ganeti.removePidFile(host, daemon),
  ),
  'corrupt-ssconf': {
    usage: 'HOST FILE',
    description: 'this ssconf file is damaged',
    act: ({ world, ganeti }, [name, key = '']) =>
      ganeti.corruptSsconf(parseHostArgument(world, name).name, key, '\u0000\u0001'),
  },
  'miss-new-certificates': forEachHost(
    'HOST…',
    'it was offline during gnt-cluster renew-crypto --new-node-certificates, and accepts no candidate',
    ({ ganeti }, { name }) => ganeti.corruptSsconf(name, 'master_candidates_certs', 'old=old\n'),
  ),
  'name-master': {
    usage: 'MASTER HOST…',
    description: "ssconf on these hosts names MASTER again, as after a late write by that node's wconfd",
    act: ({ world, ganeti }, [master, ...names]) => {
      for (const name of names) {
        ganeti.corruptSsconf(
          parseHostArgument(world, name).name,
          'master_node',
          `${parseHostArgument(world, master).ganetiName}\n`,
        );
      }
    },
  },
  'remove-ssconf': {
    usage: 'HOST FILE',
    description: 'this ssconf file is removed',
    act: ({ world, ganeti }, [name, key = '']) =>
      ganeti.removeSsconf(parseHostArgument(world, name).name, key),
  },
  'ignore-powercycle': forEachHost(
    'HOST…',
    'its noded accepts a power cycle, but the host does not reboot',
    ({ ganeti }, { name }) => ganeti.ignorePowerCycles(name),
  ),
  'remove-master-ip': forEachHost('HOST…', 'the master IP is removed from it', ({ ganeti }, { name }) =>
    ganeti.removeMasterIp(name),
  ),
  'bind-rapi': forEachHost('HOST…', 'its rapi can start only while it has the master IP', (_, { disk }) =>
    disk.put(RAPI_BOUND_FILE, ''),
  ),
  'acknowledge-faults': forEachHost(
    'HOST…',
    'gnt-node remove-tags for the final tags of its incidents',
    ({ ganeti }, { ganetiName }) => {
      const tags = ganeti.nodes().find(({ name }) => name === ganetiName)?.tags ?? [];
      const final = tags.filter((tag) => tag.startsWith('maintd:repair'));
      if (final.length > 0) ganeti.changeTags('node', ganetiName, 'OP_TAGS_DEL', final);
    },
  ),
  watcher: forEachHost('HOST…', 'ganeti-watcher runs', ({ ganeti }, { name }) => ganeti.runWatcher(name)),
  cron: {
    usage: 'DURATION',
    description: 'ganeti-watcher runs on each host that is on, after DURATION and then every five minutes',
    act: ({ world, ganeti }, [delay = '']) => {
      const runWatchers = (): void => {
        for (const { name } of world.hosts.filter(({ on }) => on)) ganeti.runWatcher(name);
        world.clock.after(CRON_MS, runWatchers);
      };
      world.clock.after(parseDurationArgument(delay), runWatchers);
    },
  },
};

function daemonVerb(
  description: string,
  act: (ganeti: SimGaneti, host: string, daemon: string) => void,
): Verb {
  return {
    usage: 'HOST DAEMON',
    description,
    act: ({ world, ganeti }, [name, daemon = '']) =>
      act(ganeti, parseHostArgument(world, name).name, checkName(daemon)),
  };
}

/**
 * The verb that runs a command after a line of the log. A fixed time would become wrong when an earlier step
 * gets faster or slower.
 */
const when: Verb = {
  usage: 'DURATION TEXT… then COMMAND WORD…',
  description: 'runs the command once, DURATION after the next log line that contains TEXT',
  act: (simCluster, [delay = '', ...words]) => {
    const { world } = simCluster;
    const thenIndex = words.indexOf('then');
    const [verb = '', ...rest] = words.slice(thenIndex + 1);
    const definition = thenIndex > 0 && Object.hasOwn(VERBS, verb) ? VERBS[verb] : undefined;
    if (definition === undefined) {
      throw new VerbError(`"${words.join(' ')}" has no text, or no command after "then"`);
    }

    const ms = parseDurationArgument(delay);
    const wanted = words.slice(0, thenIndex).join(' ');

    // Wrap the log to watch for the text. The echo of a `when` command does not count.
    const { log } = world;
    let isWaiting = true;
    world.log = (host, text) => {
      log(host, text);
      if (!isWaiting || !text.includes(wanted) || text.startsWith('> when ')) return;

      isWaiting = false;
      world.clock.after(ms, () => {
        world.log(undefined, `> ${verb} ${rest.join(' ')}`);
        definition.act(simCluster, rest);
      });
    };
  },
};

/** All commands of a scenario except `end`. */
export const VERBS: Verbs = {
  ...hostVerbs,
  ...pacemakerVerbs,
  ...ganetiVerbs,
  ...instanceVerbs,
  ...faultVerbs,
  ...receiverVerbs,
  ...cephDaemonVerbs,
  when,
  'skip-idle-time': {
    usage: 'DURATION',
    description: 'for DURATION, monitors and other polling loops run rarely while the log has no news',
    act: ({ world }, [duration = '']) => world.polling.skipIdleTime(parseDurationArgument(duration)),
  },
};
