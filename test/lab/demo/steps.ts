// Steps that the demo has both in namespaces and on virtual machines.

import { makePackage } from '../../../packaging/deb/package.ts';
import { runCommand, userEnvironment } from '../command.ts';
import type { Lab } from '../lab.ts';
import { projectDir } from '../paths.ts';
import { findFirstMove } from '../running.ts';
import type { DemoOutput } from './figures.ts';

/**
 * Builds the package and returns its path. The build blocks its process, so it runs in a child while the demo
 * shows progress.
 */
export async function buildPackage(): Promise<string> {
  const options = { cwd: projectDir, env: userEnvironment(), timeoutMs: 600_000 };
  await runCommand([process.execPath, 'packaging/deb/package.ts'], options);
  return await makePackage();
}

export async function showCluster(lab: Lab, master: string, output: DemoOutput): Promise<void> {
  const nodes = 'gnt-node list -o name,role';
  const instances = 'gnt-instance list -o name,disk_template,pnode';
  output.quote((await lab.exec(master, `${nodes} && ${instances}`)).stdout);
}

/** Waits until the hypervisor of another host has started the instance. Returns when and where. */
export async function waitForStart(
  lab: Lab,
  name: string,
  victim: string,
  killed: number,
): Promise<{ readonly at: number; readonly host: string }> {
  return await lab.waitFor(
    `${name} running elsewhere`,
    () => findFirstMove(lab, name, victim, killed),
    120_000,
  );
}

/**
 * Redistributes Ganeti's configuration until all hosts have the same copy. Ganeti's own distribution times
 * out on a slow machine, and a node with an old configuration does not take the master role.
 */
export async function waitForSameConfiguration(lab: Lab): Promise<void> {
  const sum = '! grep -q . /var/lib/ganeti/ssconf_offline_nodes && md5sum /var/lib/ganeti/config.data';
  const redistribute = async (): Promise<boolean> => {
    const sums = await Promise.all(
      lab.hosts.map(async (host) => (await lab.exec(host, sum, { check: false })).stdout),
    );
    if (sums.every((sum) => sum !== '' && sum === sums[0])) return true;

    await lab.exec('h1', ['gnt-cluster', 'redist-conf']);
    return false;
  };

  await lab.waitFor('the same configuration on all hosts', redistribute, 60_000);
}
