// Writes the files that each host gets at its first boot.

import { copyFileSync, existsSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { runCommand } from './command.ts';
import { enterOverlay } from './layer/enter.ts';
import {
  bmcAddress,
  clusterAddress,
  clusterName,
  fullName,
  guestAddresses,
  hostAddress,
  hostNames,
  hostNumber,
  MAX_HOSTS,
  replicationAddress,
} from './network.ts';
import type { LabPaths } from './paths.ts';

/**
 * Writes run/provision/hN for every host. host/provision.sh copies the files into the host.
 *
 * @param lower The layers that provide ssh-keygen. By default this machine's ssh-keygen is used.
 */
export async function provisionHosts(
  paths: LabPaths,
  hosts: readonly string[],
  lower?: readonly string[],
): Promise<void> {
  const seed = join(paths.run, 'seed');
  if (!existsSync(join(seed, 'adminkey.pub'))) {
    rmSync(seed, { recursive: true, force: true });
    mkdirSync(seed, { recursive: true });

    const keygen = ['ssh-keygen', '-q', '-t', 'rsa', '-b', '2048', '-N', '', '-C', 'lab', '-f', 'adminkey'];
    const binds = [{ source: seed, target: '/seed', readOnly: false }];
    if (lower === undefined) {
      await runCommand(keygen, { cwd: seed });
    } else {
      await enterOverlay(keygen, { lower, binds, cwd: '/seed' });
    }
  }

  for (const host of hosts) {
    const root = join(paths.run, 'provision', host);
    for (const [path, text] of Object.entries(filesOf(host, hosts))) {
      mkdirSync(dirname(join(root, path)), { recursive: true });
      writeFileSync(join(root, path), text, { mode: 0o644 });
    }

    for (const key of ['adminkey', 'adminkey.pub']) {
      copyFileSync(join(seed, key), join(root, 'etc/lab/seed', key));
    }
  }
}

function filesOf(host: string, hosts: readonly string[]): Record<string, string> {
  return {
    'etc/hostname': `${host}\n`,
    'etc/resolv.conf': '',
    'etc/lab/addresses': `HOST_ADDRESS=${hostAddress(host)} REPLICATION_ADDRESS=${replicationAddress(host)} BMC_ADDRESS=${bmcAddress}\n`,
    'etc/hosts': hostsFile(),
    'etc/machine-id': `${(0xfeed0000 + hostNumber(host)).toString(16).padStart(32, '0')}\n`,
    'etc/corosync/corosync.conf': corosyncConf(hosts),
    'etc/ganeti/file-storage-paths': '/srv/ganeti/file-storage\n/srv/ganeti/shared-file-storage\n',
    'etc/lab/seed/cib.xml': INITIAL_CIB,
    'etc/lab/seed/ssh_config':
      'Host *\n  StrictHostKeyChecking no\n  UserKnownHostsFile /dev/null\n  LogLevel ERROR\n',
  };
}

function hostsFile(): string {
  const lines = ['127.0.0.1 localhost', `${clusterAddress} ${clusterName} gcluster`];
  for (const host of hostNames(MAX_HOSTS)) lines.push(`${hostAddress(host)} ${fullName(host)} ${host}`);
  for (const [name, address] of guestAddresses) lines.push(`${address} ${fullName(name)} ${name}`);
  return `${lines.join('\n')}\n`;
}

// No token timeout is set, because the drills measure corosync's default. With 3 nodes the token timeout is
// 3650 ms and consensus 4380 ms.
function corosyncConf(hosts: readonly string[]): string {
  const nodes = hosts.map(
    (host) => `  node {
    name: ${host}
    nodeid: ${hostNumber(host)}
    ring0_addr: ${hostAddress(host)}
  }
`,
  );

  return `totem {
  version: 2
  cluster_name: lab
  transport: knet
  crypto_cipher: aes256
  crypto_hash: sha256
  key: ${'lab-'.repeat(64)}
}
logging {
  to_stderr: no
  to_syslog: no
  to_logfile: yes
  logfile: /var/log/corosync/corosync.log
  timestamp: hires
}
quorum {
  provider: corosync_votequorum
${hosts.length === 2 ? '  two_node: 1\n' : ''}}
nodelist {
${nodes.join('')}}
`;
}

// dc-deadtime is 4 s instead of 20 s, so that the first election is faster. If the feature set is newer than
// that of the running Pacemaker, its controller exits. It logs "Discarding update with feature set ...
// greater than our own".
const INITIAL_CIB = `<cib crm_feature_set="3.1.0" validate-with="pacemaker-3.9" epoch="1" num_updates="0" admin_epoch="0">
  <configuration>
    <crm_config>
      <cluster_property_set id="cib-bootstrap-options">
        <nvpair id="cib-bootstrap-options-stonith-enabled" name="stonith-enabled" value="false"/>
        <nvpair id="cib-bootstrap-options-dc-deadtime" name="dc-deadtime" value="4s"/>
      </cluster_property_set>
    </crm_config>
    <nodes/><resources/><constraints/>
  </configuration>
  <status/>
</cib>
`;
