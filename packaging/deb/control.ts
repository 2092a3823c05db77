// The control file of the deb: dependencies and description.

import { MAINTAINER } from './release.ts';

/**
 * Returns the text of the package's control file (deb-control(5)). `installedKiB` must be calculated like dpkg does.
 */
export function controlFile(version: string, installedKiB: number): string {
  const fields: readonly (readonly [string, string])[] = [
    ['Package', 'ganeti-ha'],
    ['Version', version],
    ['Architecture', 'amd64'],
    ['Maintainer', MAINTAINER],
    ['Installed-Size', String(installedKiB)],
    ['Depends', DEPENDS.join(', ')],
    ['Recommends', 'cron | cron-daemon, curl, fence-agents, ganeti, nftables'],
    ['Suggests', 'crmsh | pcs, default-mta | mail-transport-agent'],
    ['Section', 'admin'],
    ['Priority', 'optional'],
    ['Description', DESCRIPTION],
  ];
  return `${fields.map(([name, value]) => `${name}: ${value}`).join('\n')}\n`;
}

const DEPENDS: readonly string[] = [
  // Node's binary needs symbols of these versions (objdump -T: GLIBC_2.28, GLIBCXX_3.4.21).
  'libc6 (>= 2.28)',
  'libgcc-s1',
  'libstdc++6 (>= 5.2)',
  'corosync | pacemaker-remote',
  'pacemaker | pacemaker-remote',
  // For crm_mon, attrd_updater and crm_attribute.
  'pacemaker-cli-utils',
  // For /run/resource-agents, ocf-tester and the DTD.
  'resource-agents',
  // For pkill.
  'procps',
];

const DESCRIPTION = `high availability for Ganeti clusters on Pacemaker
 OCF resource agents for clusters of the virtualisation manager Ganeti:
 .
  - ocf:ganeti:ganeti-master keeps the Ganeti master role on one healthy master
    candidate;
  - ocf:ganeti:ganeti-node represents a Ganeti node. It marks a dead node
    offline in Ganeti after Pacemaker has fenced the node.
 .
 Pacemaker needs working fencing. Without proof that a node is dead, the agents
 do nothing about the node.`;
