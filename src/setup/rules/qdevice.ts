// Decides the steps that give each member the key for a quorum device, and connect it.

import { parseConf, readConfValue, sectionsIn } from '../../pacemaker/corosync-syntax.ts';
import type { ServicePlan, SetupFacts, SetupNode, SetupStep } from './facts.ts';
import { copyTo, reportOfMaster, runOn } from './remote.ts';
import { hasQuorumDevice } from './watchdog.ts';

/** The default of corosync-qnetd(8). */
export const QNETD_PORT = 5403;

/** On the host of the quorum device. Debian's package makes it. */
export const QNETD_AUTHORITY = '/etc/corosync/qnetd/nssdb/qnetd-cacert.crt';

const DATABASE = '/etc/corosync/qdevice/net/nssdb';

/** Our copy of `QNETD_AUTHORITY`. It is written last, so it shows that the key is complete. */
export const OWN_AUTHORITY = `${DATABASE}/qnetd-cacert.crt`;

export const QDEVICE_KEY_FILES = ['pwdfile.txt', 'pkcs11.txt', 'key4.db', 'cert9.db'].map(
  (name) => `${DATABASE}/${name}`,
);

const MAKE_KEY = { directory: '/usr/share/ganeti-ha', program: 'qdevice-certificate' };

/** `conf`: the new corosync.conf. */
export function findQdeviceObstacle(members: readonly SetupNode[], conf: string): string | undefined {
  const lacking = members
    .filter(({ report }) => report?.qdevice.isInstalled !== true)
    .map(({ name }) => name);
  return hasQuorumDevice(conf) && lacking.length > 0
    ? `The package corosync-qdevice is missing on ${lacking.join(', ')}. Run there: apt-get install corosync-qdevice`
    : undefined;
}

function describeDevice(conf: string): string | undefined {
  if (!hasQuorumDevice(conf)) return undefined;
  return JSON.stringify(
    sectionsIn(parseConf(conf), 'quorum').map(({ items }) => sectionsIn(items, 'device')),
  );
}

/** `conf`: the new corosync.conf. */
export function planQdevice(facts: SetupFacts, members: readonly SetupNode[], conf: string): ServicePlan {
  const { qdevice, self, hasSystemd } = facts;
  const master = reportOfMaster(facts)?.qdevice;
  const wanted = describeDevice(conf);
  const changed = members.filter(({ report }) => describeDevice(report?.corosyncConf ?? '') !== wanted);
  if (!hasQuorumDevice(conf)) {
    const disable = hasSystemd
      ? 'systemctl disable corosync-qdevice'
      : 'update-rc.d corosync-qdevice disable';
    const used = changed.filter(({ report }) => report?.qdevice.isInstalled);
    return { changed, before: [], stopped: runOn('switch the quorum device off', used, disable) };
  }
  const cluster = readConfValue(parseConf(conf), 'totem.cluster_name') ?? '';
  const make: readonly SetupStep[] =
    qdevice && qdevice.authorityHash !== master?.authorityHash
      ? [{ text: `let ${qdevice.host} sign a key`, ...MAKE_KEY, args: [qdevice.host, cluster] }]
      : [];
  // A device that a person has set up may have no TLS, or a key for each node.
  const keyless = members.filter(
    ({ name, report }) =>
      name !== self &&
      (make.length > 0 || (master?.authorityHash && report?.qdevice.keyHash !== master.keyHash)),
  );
  return {
    changed: [...changed, ...keyless],
    before: make,
    stopped: [...QDEVICE_KEY_FILES, OWN_AUTHORITY].flatMap((path) => copyTo(keyless, path)),
  };
}

/**
 * systemd stops it with Corosync. Without `add-wants` it would not start again with it. Without systemd the daemon
 * fails if it starts right after Corosync, and nothing makes its folder.
 */
export function startQdevice({ hasSystemd }: SetupFacts, nodes: readonly SetupNode[]): readonly SetupStep[] {
  const start = hasSystemd
    ? 'systemctl enable --now corosync-qdevice && systemctl add-wants corosync.service corosync-qdevice'
    : 'sleep 2; mkdir -p /run/corosync-qdevice; update-rc.d corosync-qdevice enable; service corosync-qdevice start';
  return runOn('start the client of the quorum device', nodes, start);
}

export function waitForQdevice(nodes: readonly SetupNode[]): readonly SetupStep[] {
  const isConnected = 'corosync-qdevice-tool -s | grep -q "^State:.*Connected"';
  const wait = `for i in $(seq 60); do ${isConnected} && exit; sleep 1; done; corosync-qdevice-tool -s; exit 1`;
  return runOn('wait until the quorum device is connected', nodes, wait);
}
