// Ways to change a healthy cluster, for the drill that compares `gnt-ha check` with what then happens.

import { BMC_PASSWORD_FILE, MAINTD_PID_FILE, REPAIR_LOCK, SIMULATE_DIR } from '../../../src/env/paths.ts';

/** Shell lines for each host. They run in this order. The master is h1, and `web` runs on h3. */
export type Scripts = Readonly<Record<string, string>>;

export interface Break {
  readonly title: string;
  readonly make: Scripts;
  readonly mend: Scripts;
  /** The line of the check that must name it. Without one the check must say OK, and the host `victim` is killed. */
  readonly line?: string;
  readonly victim?: string;
}

const DAEMON_UTIL = '/usr/lib/ganeti/daemon-util';
const TAG = 'ganeti:watcher:autorepair:';
const DAEMON = `"$(cut -d ' ' -f 1 ${MAINTD_PID_FILE})"`;

function onMaster(title: string, line: string, make: string, mend: string): Break {
  return { title, line, make: { h1: make }, mend: { h1: mend } };
}

function onOthers(title: string, line: string, make: string, mend: string): Break {
  return { title, line, make: { h2: make, h3: make }, mend: { h2: mend, h3: mend } };
}

function withProperty(title: string, line: string, name: string, value: string): Break {
  return onMaster(title, line, `crm_attribute -n ${name} -v ${value}`, `crm_attribute -n ${name} -D`);
}

function withTag(title: string, line: string, tag: string, object = 'cluster', name = ''): Break {
  return onMaster(
    title,
    line,
    `gnt-${object} add-tags ${name} ${tag}`,
    `gnt-${object} remove-tags ${name} ${tag}`,
  );
}

function setOption(device: string, name: string, value?: string): string {
  return `crm_resource -r ${device} ${value === undefined ? `-d ${name}` : `-p ${name} -v ${value}`}`;
}

function withoutFile(title: string, line: string, file: string): Break {
  return onOthers(title, line, `mv ${file} /root/moved`, `mv /root/moved ${file}`);
}

function addDevice(id: string, agent: string): string {
  const hosts = `<instance_attributes id="${id}-a"><nvpair id="${id}-h" name="pcmk_host_list" value="h3"/></instance_attributes>`;
  return `cibadmin -C -o resources -X '<primitive id="${id}" class="stonith" type="${agent}">${hosts}</primitive>'`;
}

const SPARE_AGENT = `cat >/usr/sbin/fence_spare <<'END'
#!/bin/sh
case "$(cat)" in *action=status*) exit 2 ;; *action=metadata*) fence_dummy -o metadata ;; esac
END
chmod +x /usr/sbin/fence_spare`;

const CLEANUP = 'crm_resource --cleanup';

const PACEMAKER: readonly Break[] = [
  onMaster(
    'an unmanaged master role',
    'failover',
    'pcs resource unmanage ganeti-master',
    'pcs resource manage ganeti-master',
  ),
  onMaster(
    'an unmanaged node role',
    'agents',
    'crm_resource -r ganeti-node-clone -m -p is-managed -v false',
    'crm_resource -r ganeti-node-clone -m -d is-managed',
  ),
  onMaster(
    'a node in the maintenance mode of Pacemaker',
    'failover',
    'crm_attribute -N h3 -n maintenance -v on',
    'crm_attribute -N h3 -n maintenance -D',
  ),
  onMaster(
    'no-quorum-policy=ignore',
    'isolation',
    'crm_attribute -n no-quorum-policy -v ignore',
    'crm_attribute -n no-quorum-policy -v stop',
  ),
  onMaster(
    'a rule that keeps the role on its node',
    'failover',
    `cibadmin -C -o constraints -X '<rsc_location id="stay" rsc="ganeti-master"><rule id="stay-r" score="-INFINITY"><expression id="stay-e" attribute="#uname" operation="ne" value="h1"/></rule></rsc_location>'`,
    `cibadmin -D -X '<rsc_location id="stay"/>'`,
  ),
  onMaster(
    'a colocation with a resource that cannot move',
    'failover',
    'pcs resource create anchor ocf:pacemaker:Dummy --disabled; pcs constraint location anchor avoids h2 h3; pcs resource enable anchor --wait; pcs constraint colocation add ganeti-master with anchor id=anchored',
    `cibadmin -D -X '<rsc_colocation id="anchored"/>'; pcs resource delete anchor`,
  ),
  onMaster(
    'nodes that are too small for the role',
    'failover',
    'crm_attribute -z -N h1 -n cpu -v 2; crm_resource -z -r ganeti-master -p cpu -v 1; crm_attribute -n placement-strategy -v utilization',
    'crm_attribute -n placement-strategy -D',
  ),
  onMaster('all other nodes in standby', 'failover', 'pcs node standby h2 h3', 'pcs node unstandby h2 h3'),
  onMaster(
    'more expected votes than there are nodes',
    'quorum',
    'corosync-quorumtool -e 5',
    'corosync-quorumtool -e 3',
  ),
];

const FENCING: readonly Break[] = [
  onMaster(
    "a device with another node's BMC",
    'fencing-device',
    setOption('fence-h3', 'ipport', '9622'),
    setOption('fence-h3', 'ipport', '9623'),
  ),
  onMaster(
    'a device for two nodes',
    'fencing-device',
    setOption('fence-h2', 'pcmk_host_list', 'h2,h3'),
    setOption('fence-h2', 'pcmk_host_list', 'h2'),
  ),
  onMaster(
    'a device that only asks',
    'fencing-device',
    setOption('fence-h3', 'pcmk_off_action', 'status'),
    setOption('fence-h3', 'pcmk_off_action'),
  ),
  onMaster(
    'a user of the BMC who may not switch',
    'fencing-device',
    setOption('fence-h3', 'privlvl', 'user'),
    `${setOption('fence-h3', 'privlvl')}; ${CLEANUP}`,
  ),
  {
    title: 'a device of a machine that is off',
    line: 'fencing-device',
    make: { h3: SPARE_AGENT, h2: SPARE_AGENT, h1: `${SPARE_AGENT}\n${addDevice('spare', 'fence_spare')}` },
    mend: { h1: 'pcs stonith delete spare' },
  },
  onMaster(
    'a device that leaves the power on',
    'fencing-device',
    addDevice('noop', 'fence_dummy'),
    `pcs stonith delete noop; ${CLEANUP}`,
  ),
  onMaster(
    'a fencing level with a device that does not exist',
    'fencing-device',
    `cibadmin -C -o configuration -X '<fencing-topology><fencing-level id="l" target="h3" index="1" devices="gone"/></fencing-topology>'`,
    `cibadmin -D -X '<fencing-topology/>'`,
  ),
  onMaster(
    'kdump and the BMC in one level',
    'fencing-device',
    `${addDevice('kd', 'fence_kdump')}; cibadmin -C -o configuration -X '<fencing-topology><fencing-level id="l" target="h3" index="1" devices="kd,fence-h3"/></fencing-topology>'`,
    `cibadmin -D -X '<fencing-topology/>'; pcs stonith delete kd; ${CLEANUP}`,
  ),
  withProperty('too little time for a fencing', 'fencing-answer', 'stonith-timeout', '1s'),
  {
    title: 'a password that only the node itself has',
    line: 'fencing-answer',
    make: Object.fromEntries(['h1', 'h2'].map((host) => [host, `mv ${BMC_PASSWORD_FILE} /root/moved`])),
    mend: {
      h2: `mv /root/moved ${BMC_PASSWORD_FILE}`,
      h1: `mv /root/moved ${BMC_PASSWORD_FILE}; ${CLEANUP}`,
    },
  },
];

const GANETI: readonly Break[] = [
  onOthers(
    'candidates with a short host name',
    'failover',
    'cp /etc/hosts /root/hosts; { echo "127.0.1.1 $(hostname)"; cat /root/hosts; } >/etc/hosts',
    'cat /root/hosts >/etc/hosts',
  ),
  withoutFile('candidates without gnt-cluster', 'failover', '/usr/sbin/gnt-cluster'),
  withoutFile('candidates without a job queue', 'failover', '/var/lib/ganeti/queue/version'),
  withoutFile(
    'candidates without the agent of the role',
    'failover',
    '/usr/lib/ocf/resource.d/ganeti/ganeti-master',
  ),
  onOthers(
    'candidates without ConfD',
    'failover',
    `${DAEMON_UTIL} stop ganeti-confd`,
    `${DAEMON_UTIL} start ganeti-confd`,
  ),
  onOthers(
    'candidates that cannot reach each other',
    'failover',
    `nft 'add table ip cut; add chain ip cut out { type filter hook output priority 0; }; add rule ip cut out oif != lo tcp dport 1811 reject'`,
    'nft delete table ip cut',
  ),
  onOthers(
    'a start that is simulated to fail',
    'simulations',
    `mkdir -p ${SIMULATE_DIR}; touch ${SIMULATE_DIR}/ganeti-master.start-fails`,
    `rm ${SIMULATE_DIR}/*`,
  ),
  withTag('an offline limit of 0', 'offline', 'ocf:node-offline:max:0'),
  onMaster(
    'a job filter for failovers',
    'job-queue',
    `gnt-filter add --action=PAUSE '--predicates=[["opcode", ["=~", "OP_ID", "FAILOVER"]]]'`,
    'gnt-filter delete $(gnt-filter list --no-headers -o uuid)',
  ),
  onMaster(
    'a job queue in which no job starts',
    'job-queue',
    'mv /usr/share/ganeti/default/ganeti/jqueue/exec.py /root/moved',
    'mv /root/moved /usr/share/ganeti/default/ganeti/jqueue/exec.py',
  ),
  onMaster('a node in maintenance', 'maintenance', 'gnt-ha maintenance h2 on', 'gnt-ha maintenance h2 off'),
];

const REPAIRS: readonly Break[] = [
  onMaster(
    'no tag',
    'instances',
    `gnt-cluster remove-tags ${TAG}failover`,
    `gnt-cluster add-tags ${TAG}failover`,
  ),
  withTag('a tag of the group that allows less', 'instances', `${TAG}migrate`, 'group', 'default'),
  {
    title: 'nodes that do not accept the folder of the disks',
    line: 'instances',
    make: Object.fromEntries(
      ['h1', 'h2'].map((host) => [host, 'sed -i.good /shared/d /etc/ganeti/file-storage-paths']),
    ),
    mend: Object.fromEntries(
      ['h1', 'h2'].map((host) => [host, 'cd /etc/ganeti; mv file-storage-paths.good file-storage-paths']),
    ),
  },
  withTag('a suspension', 'instances', `${TAG}suspend`, 'instance', 'web'),
  withTag(
    'a reinstallation that has failed long ago',
    'instances',
    `${TAG}result:reinstall:old:1700000000:failure:4`,
    'instance',
    'web',
  ),
  withTag('repairs that are switched off', 'maintenance-daemon', 'ocf:repair:off'),
  onMaster(
    'no node that may take instances',
    'instances',
    'for h in h1 h2; do gnt-node modify -f --vm-capable=no $h; done',
    'for h in h1 h2; do gnt-node modify -f --vm-capable=yes $h; done',
  ),
  {
    title: 'nodes without the bridge of the instance',
    line: 'instances',
    make: Object.fromEntries(
      ['h1', 'h2'].map((host) => [host, 'ip link set gnt-br0 down; ip link set gnt-br0 name gone']),
    ),
    mend: Object.fromEntries(
      ['h1', 'h2'].map((host) => [host, 'ip link set gone name gnt-br0; ip link set gnt-br0 up']),
    ),
  },
  onMaster(
    'a daemon that is stopped, and a monitor that does not look',
    'maintenance-daemon',
    `pcs resource unmanage ganeti-master --monitor; kill -STOP ${DAEMON}`,
    'pcs resource manage ganeti-master --monitor',
  ),
  onMaster(
    'a process that keeps the lock of the repairs',
    'maintenance-daemon',
    `sh -c 'until ln -s ${MAINTD_PID_FILE} ${REPAIR_LOCK}; do sleep 0.1; done'`,
    `rm ${REPAIR_LOCK}`,
  ),
];

/** These look alarming, and do no harm. The master is the last victim, because the others need it on h1. */
const HARMLESS: readonly Break[] = [
  { title: 'no change', victim: 'h3', make: {}, mend: {} },
  {
    title: 'a fencing level, and a device that only one other node may use',
    victim: 'h3',
    make: { h1: 'pcs stonith level add 1 h3 fence-h3; pcs constraint location fence-h3 avoids h1 h3' },
    mend: {
      h1: 'pcs stonith level clear; pcs constraint remove location-fence-h3-h1--INFINITY location-fence-h3-h3--INFINITY',
    },
  },
  {
    title: 'a victim in standby, and a job filter for other jobs',
    victim: 'h3',
    make: {
      h1: `pcs node standby h3; gnt-filter add --action=REJECT '--predicates=[["opcode", ["|", ["=", "OP_ID", "OP_INSTANCE_REMOVE"], ["=", "OP_ID", "OP_BACKUP_EXPORT"]]]]'`,
    },
    mend: { h1: 'pcs node unstandby h3; gnt-filter delete $(gnt-filter list --no-headers -o uuid)' },
  },
  {
    title: 'a ban of the role on one of two successors',
    victim: 'h1',
    make: { h1: 'gnt-instance failover -f -n h1 web; pcs resource ban ganeti-master h2' },
    mend: { h3: 'pcs resource clear ganeti-master' },
  },
];

export const BREAKS: readonly Break[] = [...PACEMAKER, ...FENCING, ...GANETI, ...REPAIRS, ...HARMLESS];
