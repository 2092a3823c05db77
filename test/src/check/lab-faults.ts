// For each line of `gnt-ha check`: how to cause its fault in a real cluster, and how to mend it.
// The drill test/lab/drills/check.drill.ts does this.

import assert from 'node:assert/strict';
import type { CheckStatus } from '../../../src/check/rules/finding.ts';
import { SETTLE } from '../../lab/drills/drill-lab.ts';
import { check } from '../../lab/drills/ready.ts';
import { addInstances } from '../../lab/instances.ts';
import { type Lab, NotYet } from '../../lab/lab.ts';

const MAINTD_PID = `$(cut -d' ' -f1 /run/ganeti-ha/maintd.pid)`;

export type Change = string | ((lab: Lab) => Promise<unknown>);

interface Fault {
  readonly id: string;
  readonly status: Exclude<CheckStatus, 'ok'>;
  /** Shell lines for the master h1, or a function. */
  readonly make: Change;
  readonly mend: Change;
}

const DAEMON_UTIL = '/usr/lib/ganeti/daemon-util';
const BACKEND = '/usr/share/ganeti/default/ganeti/backend.py';
const RAPI = '/var/lib/ganeti/rapi.pem';
const MAIL_RECEIVER = '/etc/ganeti-ha/notify.d/setup-mail-00000000';
const PROGRAM = '/usr/lib/ganeti-ha/ganeti-ha';

export const runOn = (host: string, script: string) => (lab: Lab) =>
  lab.exec(host, script, { timeoutMs: 60_000 });

const restartNoded = `${DAEMON_UTIL} stop ganeti-noded; ${DAEMON_UTIL} start ganeti-noded`;

const certificate = (days: number): string =>
  `cp -p ${RAPI} /root/rapi.pem
  openssl req -x509 -newkey rsa:2048 -nodes -days ${days} -subj /CN=lab -keyout /root/key -out /root/cert
  cat /root/key /root/cert > ${RAPI}`;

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
    make: 'install -m 755 /bin/true /etc/ganeti-ha/notify.d/only-here',
    mend: 'rm /etc/ganeti-ha/notify.d/only-here',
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
    id: 'fencing-enabled',
    status: 'failed',
    make: 'pcs property set stonith-enabled=false',
    mend: 'pcs property set stonith-enabled=true',
  },
  {
    id: 'fencing-enabled',
    status: 'warning',
    make: 'gnt-cluster add-tags ocf:node-offline:evidence:lost; pcs property set stonith-enabled=false',
    mend: 'pcs property set stonith-enabled=true; gnt-cluster remove-tags ocf:node-offline:evidence:lost',
  },
  {
    id: 'fencing-device',
    status: 'failed',
    make: 'pcs stonith disable fence-h3',
    mend: 'pcs stonith enable fence-h3',
  },
  {
    id: 'fencing-device',
    status: 'failed',
    make: 'pcs constraint location fence-h3 avoids h1 h2',
    mend: 'pcs constraint remove location-fence-h3-h1--INFINITY location-fence-h3-h2--INFINITY',
  },
  {
    id: 'fencing-answer',
    status: 'warning',
    make: 'pcs resource op remove fence-h3 monitor || pcs stonith op remove fence-h3 monitor',
    mend: 'pcs stonith update fence-h3 op monitor interval=60s',
  },
  {
    id: 'fencing-answer',
    status: 'failed',
    make: 'pcs stonith update fence-h3 username=wrong',
    mend: 'pcs stonith update fence-h3 username=u; crm_resource --cleanup',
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
    status: 'failed',
    make: 'pcs resource create second ocf:ganeti:ganeti-node --disabled',
    mend: 'pcs resource delete second',
  },
  {
    id: 'notify',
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
    id: 'timeouts',
    status: 'failed',
    make: 'pcs resource op remove ganeti-master monitor',
    mend: 'pcs resource update ganeti-master op monitor interval=20s timeout=30s',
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
      const { stdout } = await runOn('h2', 'gnt-ha status || true')(lab);
      assert.match(stdout, /GNH381 Pacemaker no longer monitors ganeti-node on h1/);
    },
    mend: `kill -CONT ${MAINTD_PID}; gnt-ha resume --all; pcs resource cleanup; ${SETTLE}`,
  },
  {
    id: 'constraints',
    status: 'warning',
    make: 'pcs constraint order remove ganeti-master',
    mend: 'pcs constraint order start ganeti-node-clone then start ganeti-master kind=Optional',
  },
  {
    id: 'two-nodes',
    status: 'failed',
    make: "sed -i.good 's/^quorum {/&\\n  two_node: 1/' /etc/corosync/corosync.conf",
    mend: 'mv /etc/corosync/corosync.conf.good /etc/corosync/corosync.conf',
  },
  {
    id: 'two-nodes',
    status: 'warning',
    make: `sed -i.good -z 's/node {[^}]*}//3; s/quorum {/&\\n  two_node: 1\\n  wait_for_all: 0/' /etc/corosync/corosync.conf`,
    mend: 'mv /etc/corosync/corosync.conf.good /etc/corosync/corosync.conf',
  },
  {
    id: 'names',
    status: 'failed',
    make: 'crm_attribute --node h3 --name ganeti-name --update h2.lab.test',
    mend: 'crm_attribute --node h3 --name ganeti-name --delete',
  },
  {
    id: 'successor',
    status: 'failed',
    make: 'pcs resource ban ganeti-master h2; pcs resource ban ganeti-master h3',
    mend: 'pcs resource clear ganeti-master',
  },
  {
    id: 'master',
    status: 'failed',
    make: `pcs resource ban ganeti-master h2; pcs resource ban ganeti-master h3
      pcs resource disable ganeti-master; crm_resource --wait`,
    mend: 'pcs resource enable ganeti-master; crm_resource --wait; pcs resource clear ganeti-master',
  },
  {
    id: 'pause',
    status: 'failed',
    make: 'gnt-ha pause --reason drill',
    mend: 'gnt-ha resume --all',
  },
  {
    id: 'job-queue',
    status: 'failed',
    make: 'gnt-cluster queue drain',
    mend: 'gnt-cluster queue undrain',
  },
  {
    id: 'job-queue',
    status: 'warning',
    make: 'gnt-cluster modify --max-running-jobs=1',
    mend: 'gnt-cluster modify --max-running-jobs=20',
  },
  {
    id: 'maintenance-daemon',
    status: 'failed',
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
    status: 'failed',
    make: runOn(
      'h3',
      `sed -i.good 's/SplitTime(time.time())/SplitTime(time.time() + 200)/' ${BACKEND}; ${restartNoded}`,
    ),
    mend: runOn('h3', `mv ${BACKEND}.good ${BACKEND}; ${restartNoded}`),
  },
  {
    id: 'clocks',
    status: 'warning',
    make: runOn(
      'h3',
      `sed -i.good 's/SplitTime(time.time())/SplitTime(time.time() + 30)/' ${BACKEND}; ${restartNoded}`,
    ),
    mend: runOn('h3', `mv ${BACKEND}.good ${BACKEND}; ${restartNoded}`),
  },
  {
    id: 'clocks',
    status: 'unknown',
    make: runOn('h3', `${DAEMON_UTIL} stop ganeti-noded`),
    mend: runOn('h3', `${DAEMON_UTIL} start ganeti-noded`),
  },
  { id: 'certificates', status: 'warning', make: certificate(20), mend: `cp -p /root/rapi.pem ${RAPI}` },
  { id: 'certificates', status: 'failed', make: certificate(5), mend: `cp -p /root/rapi.pem ${RAPI}` },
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
    id: 'versions',
    status: 'failed',
    make: runOn('h3', `sed -i.good 's/constants.RELEASE_VERSION/"2.16.2"/' ${BACKEND}; ${restartNoded}`),
    mend: runOn('h3', `mv ${BACKEND}.good ${BACKEND}; ${restartNoded}`),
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
  // The last one: the node comes back only after a while.
  {
    id: 'quorum',
    status: 'failed',
    make: (lab) => lab.kill('h3'),
    mend: async (lab) => {
      await lab.boot('h3');
      await lab.waitFor(
        'h3 online again',
        async () => {
          const { code, stderr } = await lab.exec('h1', 'gnt-ha readmit h3', {
            check: false,
            timeoutMs: 60_000,
          });
          return code === 0 || new NotYet(stderr);
        },
        120_000,
        3_000,
      );
    },
  },
];
