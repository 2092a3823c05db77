// For each line of `gnt-ha check`: how to cause its fault in a real cluster, and how to undo it. Unit tests
// cover the other cases. A line has several faults here only if they depend on a real program's answer.

import assert from 'node:assert/strict';
import type { CheckStatus } from '../../../src/check/rules/finding.ts';
import {
  BMC_PASSWORD_FILE,
  FENCE_QUERY_FAILURES_FILE,
  SIMULATED_FAULTS_DIR,
} from '../../../src/env/paths.ts';
import { addInstances } from '../instances.ts';
import type { Lab } from '../lab.ts';
import { DAEMON_UTIL, WAIT_UNTIL_IDLE } from './drill-lab.ts';
import { runHaCheck } from './setup-assertions.ts';

const MAINTD_PID = `$(cut -d' ' -f1 /run/ganeti-ha/maintd.pid)`;

/** A change to the cluster: a shell script for the master h1, or a function. */
export type ClusterChange = string | ((lab: Lab) => Promise<unknown>);

interface Fault {
  readonly id: string;
  readonly status: Exclude<CheckStatus, 'ok'>;
  /** A label that distinguishes several faults of the same check. */
  readonly title?: string;
  /** The change that causes the fault. */
  readonly inject: ClusterChange;
  /** The change that removes the fault. */
  readonly undo: ClusterChange;
}

const BACKEND = '/usr/share/ganeti/default/ganeti/backend.py';
const JOB_PROGRAM = '/usr/share/ganeti/default/ganeti/jqueue/exec.py';
const RAPI = '/var/lib/ganeti/rapi.pem';
const MAIL_RECEIVER = '/etc/ganeti-ha/notify.d/setup-mail-00000000';
const PROGRAM = '/usr/lib/ganeti-ha/ganeti-ha';

/** Returns a change that runs the script on the hosts, whose names are separated by spaces. */
export const runOn = (hosts: string, script: string) => (lab: Lab) =>
  Promise.all(hosts.split(' ').map((host) => lab.exec(host, script, { timeoutMs: 60_000 })));

const restartNoded = `${DAEMON_UTIL} stop ganeti-noded; ${DAEMON_UTIL} start ganeti-noded`;

const replaceCertificate = (days: number): string =>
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
    inject: runOn('h2', 'cp /etc/hosts /root/hosts; grep -v gcluster /root/hosts >/etc/hosts'),
    undo: runOn('h2', 'cat /root/hosts >/etc/hosts'),
  },
  {
    id: 'notifications',
    status: 'warning',
    inject: async (lab) => {
      await runOn('h1', `gnt-cluster command -- install -m 755 /bin/true ${MAIL_RECEIVER}`)(lab);
      assert.match(JSON.stringify(await runHaCheck(lab)), /h2\.lab\.test: sendmail is missing/);
    },
    undo: `gnt-cluster command rm ${MAIL_RECEIVER}`,
  },
  {
    id: 'fencing',
    status: 'critical',
    inject: 'pcs property set stonith-enabled=false',
    undo: 'pcs property set stonith-enabled=true',
  },
  {
    id: 'fencing-device',
    status: 'critical',
    inject: 'pcs constraint location fence-h3 avoids h1 h2',
    undo: 'pcs constraint remove location-fence-h3-h1--INFINITY location-fence-h3-h2--INFINITY',
  },
  {
    id: 'fencing-answer',
    status: 'critical',
    inject: 'pcs stonith update fence-h3 username=wrong',
    undo: `pcs stonith update fence-h3 username=u; crm_resource --cleanup; rm -f ${FENCE_QUERY_FAILURES_FILE}`,
  },
  {
    id: 'fencing-answer',
    status: 'warning',
    title: 'a device without a monitor',
    inject: `cibadmin --modify --xml-text '<op id="fence-h3-monitor-interval-60s" enabled="false"/>'`,
    undo: `cibadmin --modify --xml-text '<op id="fence-h3-monitor-interval-60s" enabled="true"/>'`,
  },
  {
    id: 'fencing-device',
    status: 'critical',
    // The fencers mistake the deletion of an operation for the deletion of its device, which crm_mon still
    // shows as started.
    title: 'a device that the fencers have forgotten',
    inject: `cibadmin --delete --xpath '//primitive[@id="fence-h3"]/operations'`,
    undo: 'pcs stonith update fence-h3 op monitor interval=60s',
  },
  {
    id: 'fencing-power',
    status: 'warning',
    inject: 'gnt-cluster remove-tags ocf:check:accept:bmc-only',
    undo: 'gnt-cluster add-tags ocf:check:accept:bmc-only',
  },
  {
    id: 'fencing-wait',
    status: 'warning',
    inject: 'gnt-cluster remove-tags ocf:check:accept:no-fencing-wait',
    undo: 'gnt-cluster add-tags ocf:check:accept:no-fencing-wait',
  },
  {
    id: 'fencing-secret',
    status: 'warning',
    inject: 'pcs stonith update fence-h3 password=p',
    undo: 'pcs stonith update fence-h3 password=',
  },
  {
    id: 'fencing-last',
    status: 'warning',
    inject: async (lab) => {
      await lab.setBmcState({ fail: true });
      await lab.exec('h1', 'stonith_admin --fence h3 --timeout 5', { check: false, timeoutMs: 60_000 });
      await lab.setBmcState({ fail: false });
    },
    undo: 'stonith_admin --cleanup --history h3',
  },
  {
    id: 'detection',
    status: 'unknown',
    inject: 'chmod -x /usr/sbin/corosync-cmapctl',
    undo: 'chmod +x /usr/sbin/corosync-cmapctl',
  },
  {
    id: 'links',
    status: 'warning',
    inject: 'gnt-cluster remove-tags ocf:check:accept:single-link',
    undo: 'gnt-cluster add-tags ocf:check:accept:single-link',
  },
  {
    id: 'agents',
    status: 'critical',
    inject: 'pcs resource create second ocf:ganeti:ganeti-node --disabled',
    undo: 'pcs resource delete second',
  },
  {
    id: 'clone-notify',
    status: 'warning',
    inject: 'pcs resource meta ganeti-node-clone notify=',
    undo: 'pcs resource meta ganeti-node-clone notify=true',
  },
  {
    id: 'timeouts',
    status: 'warning',
    inject: 'pcs resource update ganeti-master op start timeout=60s',
    undo: 'pcs resource update ganeti-master op start timeout=300s',
  },
  {
    id: 'monitors',
    status: 'warning',
    inject: async (lab) => {
      // Pacemaker records a monitor's result only when the exit code changes. A warning of an earlier case
      // would hide the pause, so the monitors start again.
      await runOn('h1', `crm_resource --refresh --resource ganeti-node; ${WAIT_UNTIL_IDLE}`)(lab);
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
      // Suspend ganeti-maintd, which would restore the monitor before the check sees that it is lost.
      // The monitor of the master role would replace the suspended daemon.
      await runOn('h1', `pcs resource unmanage ganeti-master --monitor; ${WAIT_UNTIL_IDLE}`)(lab);
      await runOn('h1', `kill -STOP ${MAINTD_PID}`)(lab);
      await runOn('h1', `pcs property set maintenance-mode=true; while ${record}; do sleep 1; done`)(lab);
      await runOn('h1', `pcs property set maintenance-mode=false; ${WAIT_UNTIL_IDLE}`)(lab);

      const { stdout } = await lab.exec('h2', 'gnt-ha status', { check: false });
      assert.match(stdout, /GNH381 Pacemaker no longer monitors ganeti-node on h1/);
    },
    undo: `kill -CONT ${MAINTD_PID}; pcs resource manage ganeti-master --monitor
      gnt-ha resume --yes; pcs resource cleanup; ${WAIT_UNTIL_IDLE}`,
  },
  {
    id: 'constraints',
    status: 'warning',
    inject: 'pcs constraint order remove ganeti-master',
    undo: 'pcs constraint order start ganeti-node-clone then start ganeti-master kind=Optional',
  },
  {
    id: 'two-nodes',
    status: 'critical',
    inject: "sed -i.good 's/^quorum {/&\\n  two_node: 1/' /etc/corosync/corosync.conf",
    undo: 'mv /etc/corosync/corosync.conf.good /etc/corosync/corosync.conf',
  },
  {
    id: 'encryption',
    status: 'warning',
    inject: 'sed -i.good /crypto_/d /etc/corosync/corosync.conf',
    undo: 'mv /etc/corosync/corosync.conf.good /etc/corosync/corosync.conf',
  },
  {
    id: 'names',
    status: 'critical',
    inject: 'crm_attribute --node h3 --name ganeti-name --update h2.lab.test',
    undo: 'crm_attribute --node h3 --name ganeti-name --delete',
  },
  {
    id: 'successor',
    status: 'critical',
    inject: 'pcs resource ban ganeti-master h2; pcs resource ban ganeti-master h3',
    undo: 'pcs resource clear ganeti-master',
  },
  {
    id: 'master',
    status: 'critical',
    inject: `pcs resource ban ganeti-master h2; pcs resource ban ganeti-master h3
      pcs resource disable ganeti-master; crm_resource --wait`,
    undo: 'pcs resource enable ganeti-master; crm_resource --wait; pcs resource clear ganeti-master',
  },
  {
    id: 'pause',
    status: 'critical',
    inject: 'gnt-ha pause --reason drill',
    undo: 'gnt-ha resume --yes',
  },
  {
    id: 'job-queue',
    status: 'critical',
    inject: 'gnt-cluster queue drain',
    undo: 'gnt-cluster queue undrain',
  },
  {
    id: 'maintenance-daemon',
    status: 'critical',
    inject:
      'pcs resource unmanage ganeti-master --monitor; kill "$(cut -d" " -f1 /run/ganeti-ha/maintd.pid)"',
    undo: 'pcs resource manage ganeti-master --monitor',
  },
  {
    id: 'instances',
    status: 'warning',
    inject: async (lab) => {
      const free = await lab.exec('h1', 'gnt-node list --no-headers --units=m -o mfree h1.lab.test');
      const memory = Math.floor(Number(free.stdout) * 0.6);
      const big = lab.hosts.map((host) => ({ name: `big-${host}`, template: 'sharedfile', host, memory }));
      await addInstances(lab, big as Parameters<typeof addInstances>[1]);
    },
    undo: 'for host in h1 h2 h3; do gnt-instance remove --force big-$host.lab.test; done',
  },
  {
    id: 'clocks',
    status: 'critical',
    inject: runOn(
      'h3',
      `sed -i.good 's/SplitTime(time.time())/SplitTime(time.time() + 200)/' ${BACKEND}; ${restartNoded}`,
    ),
    undo: runOn('h3', `mv ${BACKEND}.good ${BACKEND}; ${restartNoded}`),
  },
  {
    id: 'certificates',
    status: 'warning',
    inject: replaceCertificate(5),
    undo: `cp -p /root/rapi.pem ${RAPI}`,
  },
  {
    id: 'versions',
    status: 'warning',
    inject: runOn(
      'h3',
      `cp -p ${PROGRAM} /root/new; echo >> /root/new; mv ${PROGRAM} /root/old; mv /root/new ${PROGRAM}`,
    ),
    undo: runOn('h3', `mv /root/old ${PROGRAM}`),
  },
  {
    id: 'drbd',
    status: 'warning',
    inject: "gnt-cluster modify --disk-parameters drbd:disk-custom=''",
    undo: "gnt-cluster modify --disk-parameters drbd:disk-custom='--fencing=resource-and-stonith'",
  },
  {
    id: 'tags',
    status: 'warning',
    inject: 'gnt-cluster add-tags ocf:node-offline:evidnce:lost',
    undo: 'gnt-cluster remove-tags ocf:node-offline:evidnce:lost',
  },
  {
    id: 'failover',
    status: 'critical',
    title: 'a rule that keeps the role on its node',
    inject: `cibadmin -C -o constraints -X '<rsc_location id="stay" rsc="ganeti-master"><rule id="stay-r" score="-INFINITY"><expression id="stay-e" attribute="#uname" operation="ne" value="h1"/></rule></rsc_location>'`,
    undo: `cibadmin -D -X '<rsc_location id="stay"/>'`,
  },
  {
    id: 'fencing-device',
    status: 'critical',
    title: "a device with another node's BMC",
    inject: setOption('fence-h3', 'ipport', '9622'),
    undo: setOption('fence-h3', 'ipport', '9623'),
  },
  {
    id: 'failover',
    status: 'critical',
    title: 'nodes that are too small for the role',
    inject:
      'crm_attribute -z -N h1 -n cpu -v 2; crm_resource -z -r ganeti-master -p cpu -v 1; crm_attribute -n placement-strategy -v utilization',
    undo: 'crm_attribute -n placement-strategy -D',
  },
  {
    id: 'isolation',
    status: 'warning',
    title: 'no-quorum-policy=ignore',
    inject: 'crm_attribute -n no-quorum-policy -v ignore',
    undo: 'crm_attribute -n no-quorum-policy -v stop',
  },
  {
    id: 'fencing-device',
    status: 'critical',
    title: 'a device of a machine that is off',
    inject: async (lab) => {
      await runOn('h1 h2 h3', SPARE_AGENT)(lab);
      await runOn('h1', addDevice('spare', 'fence_spare'))(lab);
    },
    undo: 'pcs stonith delete spare',
  },
  {
    id: 'failover',
    status: 'critical',
    title: 'candidates with a short host name',
    inject: runOn(
      'h2 h3',
      'cp /etc/hosts /root/hosts; { echo "127.0.1.1 $(hostname)"; cat /root/hosts; } >/etc/hosts',
    ),
    undo: runOn('h2 h3', 'cat /root/hosts >/etc/hosts'),
  },
  {
    id: 'job-queue',
    status: 'unknown',
    title: 'a job filter for failovers',
    inject: `gnt-filter add --action=PAUSE '--predicates=[["opcode", ["=~", "OP_ID", "FAILOVER"]]]'`,
    undo: 'gnt-filter delete $(gnt-filter list --no-headers -o uuid)',
  },
  {
    id: 'failover',
    status: 'unknown',
    title: 'candidates that cannot reach each other',
    inject: runOn(
      'h2 h3',
      `nft 'add table ip cut; add chain ip cut out { type filter hook output priority 0; }; add rule ip cut out oif != lo tcp dport 1811 reject'`,
    ),
    undo: runOn('h2 h3', 'nft delete table ip cut'),
  },
  {
    id: 'fencing-answer',
    status: 'critical',
    title: 'a password that only the node itself has',
    inject: runOn('h1 h2', `mv ${BMC_PASSWORD_FILE} /root/moved`),
    undo: async (lab) => {
      await runOn('h1 h2', `mv /root/moved ${BMC_PASSWORD_FILE} && rm -f ${FENCE_QUERY_FAILURES_FILE}`)(lab);
      await runOn('h1', CLEANUP)(lab);
    },
  },
  {
    id: 'job-queue',
    status: 'critical',
    title: 'a queue in which no job starts',
    inject: `mv ${JOB_PROGRAM} /root/moved`,
    undo: `mv /root/moved ${JOB_PROGRAM}`,
  },
  {
    id: 'instances',
    status: 'warning',
    title: 'nodes without the bridge of the instance',
    inject: runOn('h1 h2', 'ip link set gnt-br0 down; ip link set gnt-br0 name gone'),
    undo: runOn('h1 h2', 'ip link set gone name gnt-br0; ip link set gnt-br0 up'),
  },
  {
    id: 'offline',
    status: 'critical',
    inject: 'gnt-cluster add-tags ocf:node-offline:max:0',
    undo: 'gnt-cluster remove-tags ocf:node-offline:max:0',
  },
  {
    id: 'simulations',
    status: 'critical',
    inject: runOn('h2 h3', `touch ${SIMULATED_FAULTS_DIR}/ganeti-master.start-fails`),
    undo: runOn('h2 h3', `rm ${SIMULATED_FAULTS_DIR}/*`),
  },
  {
    id: 'maintenance',
    status: 'warning',
    inject: 'gnt-ha maintenance h2',
    undo: 'gnt-ha readmit h2',
  },
  {
    id: 'quorum',
    status: 'critical',
    title: 'more expected votes than there are nodes',
    inject: 'corosync-quorumtool -e 5',
    undo: 'corosync-quorumtool -e 3',
  },
];
