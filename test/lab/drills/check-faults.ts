// For each line of `gnt-ha check`: how to cause its fault in a real cluster, and how to mend it.
// The rules have unit tests for their other cases. A line has more faults here only where a real program answers.

import assert from 'node:assert/strict';
import type { CheckStatus } from '../../../src/check/rules/finding.ts';
import { BMC_PASSWORD_FILE, SIMULATE_DIR } from '../../../src/env/paths.ts';
import { addInstances } from '../instances.ts';
import type { Lab } from '../lab.ts';
import { DAEMON_UTIL, SETTLE } from './drill-lab.ts';
import { check } from './setup-assertions.ts';

const MAINTD_PID = `$(cut -d' ' -f1 /run/ganeti-ha/maintd.pid)`;

export type Change = string | ((lab: Lab) => Promise<unknown>);

interface Fault {
  readonly id: string;
  readonly status: Exclude<CheckStatus, 'ok'>;
  /** It tells the faults of one line apart. */
  readonly title?: string;
  /** Shell lines for the master h1, or a function. */
  readonly make: Change;
  readonly mend: Change;
}

const BACKEND = '/usr/share/ganeti/default/ganeti/backend.py';
const JOB_PROGRAM = '/usr/share/ganeti/default/ganeti/jqueue/exec.py';
const RAPI = '/var/lib/ganeti/rapi.pem';
const MAIL_RECEIVER = '/etc/ganeti-ha/notify.d/setup-mail-00000000';
const PROGRAM = '/usr/lib/ganeti-ha/ganeti-ha';

export const runOn = (hosts: string, script: string) => (lab: Lab) =>
  Promise.all(hosts.split(' ').map((host) => lab.exec(host, script, { timeoutMs: 60_000 })));

const restartNoded = `${DAEMON_UTIL} stop ganeti-noded; ${DAEMON_UTIL} start ganeti-noded`;

const certificate = (days: number): string =>
  `cp -p ${RAPI} /root/rapi.pem
  openssl req -x509 -newkey rsa:2048 -nodes -days ${days} -subj /CN=lab -keyout /root/key -out /root/cert
  cat /root/key /root/cert > ${RAPI}`;

function setOption(device: string, name: string, value?: string): string {
  return `crm_resource -r ${device} ${value === undefined ? `-d ${name}` : `-p ${name} -v ${value}`}`;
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

export const FAULTS: readonly Fault[] = [
  {
    id: 'dns',
    status: 'warning',
    make: runOn('h2', 'cp /etc/hosts /root/hosts; grep -v gcluster /root/hosts >/etc/hosts'),
    mend: runOn('h2', 'cat /root/hosts >/etc/hosts'),
  },
  {
    id: 'notifications',
    status: 'warning',
    make: async (lab) => {
      await runOn('h1', `gnt-cluster command -- install -m 755 /bin/true ${MAIL_RECEIVER}`)(lab);
      assert.match(JSON.stringify(await check(lab)), /h2\.lab\.test: sendmail is missing/);
    },
    mend: `gnt-cluster command rm ${MAIL_RECEIVER}`,
  },
  {
    id: 'fencing',
    status: 'critical',
    make: 'pcs property set stonith-enabled=false',
    mend: 'pcs property set stonith-enabled=true',
  },
  {
    id: 'fencing-device',
    status: 'critical',
    make: 'pcs constraint location fence-h3 avoids h1 h2',
    mend: 'pcs constraint remove location-fence-h3-h1--INFINITY location-fence-h3-h2--INFINITY',
  },
  {
    id: 'fencing-answer',
    status: 'critical',
    make: 'pcs stonith update fence-h3 username=wrong',
    mend: 'pcs stonith update fence-h3 username=u; crm_resource --cleanup',
  },
  {
    id: 'fencing-answer',
    status: 'warning',
    title: 'a device without a monitor',
    make: `cibadmin --modify --xml-text '<op id="fence-h3-monitor-interval-60s" enabled="false"/>'`,
    mend: `cibadmin --modify --xml-text '<op id="fence-h3-monitor-interval-60s" enabled="true"/>'`,
  },
  {
    id: 'fencing-device',
    status: 'critical',
    // The fencers take the deletion of an operation for that of its device, which crm_mon still shows as started.
    title: 'a device that the fencers have forgotten',
    make: `cibadmin --delete --xpath '//primitive[@id="fence-h3"]/operations'`,
    mend: 'pcs stonith update fence-h3 op monitor interval=60s',
  },
  {
    id: 'fencing-power',
    status: 'warning',
    make: 'gnt-cluster remove-tags ocf:check:accept:bmc-only',
    mend: 'gnt-cluster add-tags ocf:check:accept:bmc-only',
  },
  {
    id: 'fencing-wait',
    status: 'warning',
    make: 'gnt-cluster remove-tags ocf:check:accept:no-fencing-wait',
    mend: 'gnt-cluster add-tags ocf:check:accept:no-fencing-wait',
  },
  {
    id: 'fencing-secret',
    status: 'warning',
    make: 'pcs stonith update fence-h3 password=p',
    mend: 'pcs stonith update fence-h3 password=',
  },
  {
    id: 'fencing-last',
    status: 'warning',
    make: async (lab) => {
      await lab.bmc({ fail: true });
      await lab.exec('h1', 'stonith_admin --fence h3 --timeout 5', { check: false, timeoutMs: 60_000 });
      await lab.bmc({ fail: false });
    },
    mend: 'stonith_admin --cleanup --history h3',
  },
  {
    id: 'detection',
    status: 'unknown',
    make: 'chmod -x /usr/sbin/corosync-cmapctl',
    mend: 'chmod +x /usr/sbin/corosync-cmapctl',
  },
  {
    id: 'links',
    status: 'warning',
    make: 'gnt-cluster remove-tags ocf:check:accept:single-link',
    mend: 'gnt-cluster add-tags ocf:check:accept:single-link',
  },
  {
    id: 'agents',
    status: 'critical',
    make: 'pcs resource create second ocf:ganeti:ganeti-node --disabled',
    mend: 'pcs resource delete second',
  },
  {
    id: 'clone-notify',
    status: 'warning',
    make: 'pcs resource meta ganeti-node-clone notify=',
    mend: 'pcs resource meta ganeti-node-clone notify=true',
  },
  {
    id: 'timeouts',
    status: 'warning',
    make: 'pcs resource update ganeti-master op start timeout=60s',
    mend: 'pcs resource update ganeti-master op start timeout=300s',
  },
  {
    id: 'monitors',
    status: 'warning',
    make: async (lab) => {
      // A monitor that is degraded from its start keeps a pending record, also after it was cancelled.
      await runOn(
        'h1',
        `while cibadmin --query --xpath '//lrm_rsc_op[@call-id="-1"]'; do sleep 1; done`,
      )(lab);
      await runOn(
        'h1',
        'gnt-ha pause --reason drill; until crm_mon -1 | grep -q GNH320; do sleep 1; done',
      )(lab);
      const record = `cibadmin --query --xpath '//lrm_rsc_op[@id="ganeti-node_monitor_20000"]'`;
      // ganeti-maintd would mend the monitor before anybody has seen the loss.
      await runOn('h1', `kill -STOP ${MAINTD_PID}`)(lab);
      await runOn('h1', `pcs property set maintenance-mode=true; while ${record}; do sleep 1; done`)(lab);
      await runOn('h1', `pcs property set maintenance-mode=false; ${SETTLE}`)(lab);
      const { stdout } = await lab.exec('h2', 'gnt-ha status', { check: false });
      assert.match(stdout, /GNH381 Pacemaker no longer monitors ganeti-node on h1/);
    },
    mend: `kill -CONT ${MAINTD_PID}; gnt-ha resume --yes; pcs resource cleanup; ${SETTLE}`,
  },
  {
    id: 'constraints',
    status: 'warning',
    make: 'pcs constraint order remove ganeti-master',
    mend: 'pcs constraint order start ganeti-node-clone then start ganeti-master kind=Optional',
  },
  {
    id: 'two-nodes',
    status: 'critical',
    make: "sed -i.good 's/^quorum {/&\\n  two_node: 1/' /etc/corosync/corosync.conf",
    mend: 'mv /etc/corosync/corosync.conf.good /etc/corosync/corosync.conf',
  },
  {
    id: 'names',
    status: 'critical',
    make: 'crm_attribute --node h3 --name ganeti-name --update h2.lab.test',
    mend: 'crm_attribute --node h3 --name ganeti-name --delete',
  },
  {
    id: 'successor',
    status: 'critical',
    make: 'pcs resource ban ganeti-master h2; pcs resource ban ganeti-master h3',
    mend: 'pcs resource clear ganeti-master',
  },
  {
    id: 'master',
    status: 'critical',
    make: `pcs resource ban ganeti-master h2; pcs resource ban ganeti-master h3
      pcs resource disable ganeti-master; crm_resource --wait`,
    mend: 'pcs resource enable ganeti-master; crm_resource --wait; pcs resource clear ganeti-master',
  },
  {
    id: 'pause',
    status: 'critical',
    make: 'gnt-ha pause --reason drill',
    mend: 'gnt-ha resume --yes',
  },
  {
    id: 'job-queue',
    status: 'critical',
    make: 'gnt-cluster queue drain',
    mend: 'gnt-cluster queue undrain',
  },
  {
    id: 'maintenance-daemon',
    status: 'critical',
    make: 'pcs resource unmanage ganeti-master --monitor; kill "$(cut -d" " -f1 /run/ganeti-ha/maintd.pid)"',
    mend: 'pcs resource manage ganeti-master --monitor',
  },
  {
    id: 'instances',
    status: 'warning',
    make: async (lab) => {
      const free = await lab.exec('h1', 'gnt-node list --no-headers --units=m -o mfree h1.lab.test');
      const memory = Math.floor(Number(free.stdout) * 0.6);
      const big = lab.hosts.map((host) => ({ name: `big-${host}`, template: 'sharedfile', host, memory }));
      await addInstances(lab, big as Parameters<typeof addInstances>[1]);
    },
    mend: 'for host in h1 h2 h3; do gnt-instance remove --force big-$host.lab.test; done',
  },
  {
    id: 'clocks',
    status: 'critical',
    make: runOn(
      'h3',
      `sed -i.good 's/SplitTime(time.time())/SplitTime(time.time() + 200)/' ${BACKEND}; ${restartNoded}`,
    ),
    mend: runOn('h3', `mv ${BACKEND}.good ${BACKEND}; ${restartNoded}`),
  },
  { id: 'certificates', status: 'critical', make: certificate(5), mend: `cp -p /root/rapi.pem ${RAPI}` },
  {
    id: 'versions',
    status: 'warning',
    make: runOn(
      'h3',
      `cp -p ${PROGRAM} /root/new; echo >> /root/new; mv ${PROGRAM} /root/old; mv /root/new ${PROGRAM}`,
    ),
    mend: runOn('h3', `mv /root/old ${PROGRAM}`),
  },
  {
    id: 'drbd',
    status: 'warning',
    make: "gnt-cluster modify --disk-parameters drbd:disk-custom=''",
    mend: "gnt-cluster modify --disk-parameters drbd:disk-custom='--fencing=resource-and-stonith'",
  },
  {
    id: 'tags',
    status: 'warning',
    make: 'gnt-cluster add-tags ocf:node-offline:evidnce:lost',
    mend: 'gnt-cluster remove-tags ocf:node-offline:evidnce:lost',
  },
  {
    id: 'failover',
    status: 'critical',
    title: 'a rule that keeps the role on its node',
    make: `cibadmin -C -o constraints -X '<rsc_location id="stay" rsc="ganeti-master"><rule id="stay-r" score="-INFINITY"><expression id="stay-e" attribute="#uname" operation="ne" value="h1"/></rule></rsc_location>'`,
    mend: `cibadmin -D -X '<rsc_location id="stay"/>'`,
  },
  {
    id: 'fencing-device',
    status: 'critical',
    title: "a device with another node's BMC",
    make: setOption('fence-h3', 'ipport', '9622'),
    mend: setOption('fence-h3', 'ipport', '9623'),
  },
  {
    id: 'failover',
    status: 'critical',
    title: 'nodes that are too small for the role',
    make: 'crm_attribute -z -N h1 -n cpu -v 2; crm_resource -z -r ganeti-master -p cpu -v 1; crm_attribute -n placement-strategy -v utilization',
    mend: 'crm_attribute -n placement-strategy -D',
  },
  {
    id: 'isolation',
    status: 'warning',
    title: 'no-quorum-policy=ignore',
    make: 'crm_attribute -n no-quorum-policy -v ignore',
    mend: 'crm_attribute -n no-quorum-policy -v stop',
  },
  {
    id: 'fencing-device',
    status: 'critical',
    title: 'a device of a machine that is off',
    make: async (lab) => {
      await runOn('h1 h2 h3', SPARE_AGENT)(lab);
      await runOn('h1', addDevice('spare', 'fence_spare'))(lab);
    },
    mend: 'pcs stonith delete spare',
  },
  {
    id: 'failover',
    status: 'critical',
    title: 'candidates with a short host name',
    make: runOn(
      'h2 h3',
      'cp /etc/hosts /root/hosts; { echo "127.0.1.1 $(hostname)"; cat /root/hosts; } >/etc/hosts',
    ),
    mend: runOn('h2 h3', 'cat /root/hosts >/etc/hosts'),
  },
  {
    id: 'job-queue',
    status: 'unknown',
    title: 'a job filter for failovers',
    make: `gnt-filter add --action=PAUSE '--predicates=[["opcode", ["=~", "OP_ID", "FAILOVER"]]]'`,
    mend: 'gnt-filter delete $(gnt-filter list --no-headers -o uuid)',
  },
  {
    id: 'failover',
    status: 'unknown',
    title: 'candidates that cannot reach each other',
    make: runOn(
      'h2 h3',
      `nft 'add table ip cut; add chain ip cut out { type filter hook output priority 0; }; add rule ip cut out oif != lo tcp dport 1811 reject'`,
    ),
    mend: runOn('h2 h3', 'nft delete table ip cut'),
  },
  {
    id: 'fencing-answer',
    status: 'critical',
    title: 'a password that only the node itself has',
    make: runOn('h1 h2', `mv ${BMC_PASSWORD_FILE} /root/moved`),
    mend: async (lab) => {
      await runOn('h1 h2', `mv /root/moved ${BMC_PASSWORD_FILE}`)(lab);
      await runOn('h1', CLEANUP)(lab);
    },
  },
  {
    id: 'job-queue',
    status: 'critical',
    title: 'a queue in which no job starts',
    make: `mv ${JOB_PROGRAM} /root/moved`,
    mend: `mv /root/moved ${JOB_PROGRAM}`,
  },
  {
    id: 'instances',
    status: 'warning',
    title: 'nodes without the bridge of the instance',
    make: runOn('h1 h2', 'ip link set gnt-br0 down; ip link set gnt-br0 name gone'),
    mend: runOn('h1 h2', 'ip link set gone name gnt-br0; ip link set gnt-br0 up'),
  },
  {
    id: 'offline',
    status: 'critical',
    make: 'gnt-cluster add-tags ocf:node-offline:max:0',
    mend: 'gnt-cluster remove-tags ocf:node-offline:max:0',
  },
  {
    id: 'simulations',
    status: 'critical',
    make: runOn('h2 h3', `touch ${SIMULATE_DIR}/ganeti-master.start-fails`),
    mend: runOn('h2 h3', `rm ${SIMULATE_DIR}/*`),
  },
  {
    id: 'maintenance',
    status: 'warning',
    make: 'gnt-ha maintenance h2',
    mend: 'gnt-ha readmit h2',
  },
  {
    id: 'quorum',
    status: 'critical',
    title: 'more expected votes than there are nodes',
    make: 'corosync-quorumtool -e 5',
    mend: 'corosync-quorumtool -e 3',
  },
];
