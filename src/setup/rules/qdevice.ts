// Plans the steps that give each member the TLS key for the quorum device, and start corosync-qdevice.

import { SCRIPTS_DIR } from '../../env/paths.ts';
import { listSectionsNamed, parseConf, readConfValue } from '../../pacemaker/corosync-syntax.ts';
import type { DaemonReconfigurationPlan, SetupFacts, SetupNode, SetupStep } from './facts.ts';
import { findMasterHostReport, planCommandOnNodes, planCopyToNodes } from './remote.ts';
import { hasQuorumDevice } from './watchdog.ts';

/** The default TCP port of corosync-qnetd(8). */
export const QNETD_PORT = 5403;

/** The CA certificate on the quorum device's host. Debian's package creates it. */
export const QNETD_CA_FILE = '/etc/corosync/qnetd/nssdb/qnetd-cacert.crt';

const NSS_DATABASE_DIR = '/etc/corosync/qdevice/net/nssdb';

/**
 * A member's copy of the quorum device's CA certificate. Setup writes this file after the client's TLS key
 * files, so its presence shows that those files are complete.
 */
export const QDEVICE_CA_FILE = `${NSS_DATABASE_DIR}/qnetd-cacert.crt`;

export const QDEVICE_KEY_FILES = ['pwdfile.txt', 'pkcs11.txt', 'key4.db', 'cert9.db'].map(
  (name) => `${NSS_DATABASE_DIR}/${name}`,
);

const MAKE_KEY = { directory: SCRIPTS_DIR, program: 'qdevice-certificate' };

/** Returns a message if the new corosync.conf has a quorum device and a member lacks the client package. */
export function findQdeviceObstacle(members: readonly SetupNode[], conf: string): string | undefined {
  const lacking = members
    .filter(({ report }) => report?.qdevice.isInstalled !== true)
    .map(({ name }) => name);

  return hasQuorumDevice(conf) && lacking.length > 0
    ? `The package corosync-qdevice is missing on ${lacking.join(', ')}. Run there: apt-get install corosync-qdevice`
    : undefined;
}

/** Serializes the quorum device settings of a corosync.conf, for comparison. */
function describeDevice(conf: string): string | undefined {
  if (!hasQuorumDevice(conf)) return undefined;
  return JSON.stringify(
    listSectionsNamed(parseConf(conf), 'quorum').map(({ items }) => listSectionsNamed(items, 'device')),
  );
}

/**
 * Plans the steps that create the TLS key for the quorum device and copy it to the members. If `conf` has no
 * quorum device, the steps disable corosync-qdevice instead.
 */
export function planQdevice(
  facts: SetupFacts,
  members: readonly SetupNode[],
  conf: string,
): DaemonReconfigurationPlan {
  const { qdevice, self, hasSystemd } = facts;
  const master = findMasterHostReport(facts)?.qdevice;
  const wanted = describeDevice(conf);
  const changed = members.filter(({ report }) => describeDevice(report?.corosyncConf ?? '') !== wanted);

  if (!hasQuorumDevice(conf)) {
    const disable = hasSystemd
      ? 'systemctl disable corosync-qdevice'
      : 'update-rc.d corosync-qdevice disable';
    const used = changed.filter(({ report }) => report?.qdevice.isInstalled);
    return {
      changed,
      before: [],
      stopped: planCommandOnNodes('switch the quorum device off', used, disable),
    };
  }

  const before: SetupStep[] = [];
  const needsNewKey = qdevice && qdevice.authorityHash !== master?.authorityHash;
  if (needsNewKey) {
    const cluster = readConfValue(parseConf(conf), 'totem.cluster_name') ?? '';
    before.push({ text: `let ${qdevice.host} sign a key`, ...MAKE_KEY, args: [qdevice.host, cluster] });
  }

  // Copy the master's TLS key to the other members only if setup created that key. A quorum device that an
  // administrator has configured may use no TLS, or a separate key for each node.
  const lacksMasterKey = ({ report }: SetupNode): boolean =>
    Boolean(master?.authorityHash) && report?.qdevice.keyHash !== master?.keyHash;
  const keyless = members.filter((node) => node.name !== self && (needsNewKey || lacksMasterKey(node)));

  return {
    changed: [...changed, ...keyless],
    before,
    stopped: [...QDEVICE_KEY_FILES, QDEVICE_CA_FILE].flatMap((path) => planCopyToNodes(keyless, path)),
  };
}

/**
 * Plans the step that starts corosync-qdevice.
 * - With systemd, `add-wants` makes it start with Corosync. It would otherwise stay down after a restart of
 *   Corosync.
 * - Without systemd, the step sleeps first, because corosync-qdevice fails if it starts right after Corosync.
 */
export function planQdeviceStart(
  { hasSystemd }: SetupFacts,
  nodes: readonly SetupNode[],
): readonly SetupStep[] {
  const start = hasSystemd
    ? 'systemctl enable --now corosync-qdevice && systemctl add-wants corosync.service corosync-qdevice'
    : 'sleep 2; mkdir -p /run/corosync-qdevice; update-rc.d corosync-qdevice enable; service corosync-qdevice start';
  return planCommandOnNodes('start the client of the quorum device', nodes, start);
}

/** Plans the step that waits up to a minute for each node to connect to the quorum device. */
export function planWaitForQdevice(nodes: readonly SetupNode[]): readonly SetupStep[] {
  const isConnected = 'corosync-qdevice-tool -s | grep -q "^State:.*Connected"';
  const wait = `for i in $(seq 60); do ${isConnected} && exit; sleep 1; done; corosync-qdevice-tool -s; exit 1`;
  return planCommandOnNodes('wait until the quorum device is connected', nodes, wait);
}
