// Steps that the demo has both in namespaces and on virtual machines.

import { makePackage } from '../../../packaging/deb/package.ts';
import { runCommand, userEnvironment } from '../command.ts';
import { type Lab, NotYet } from '../lab.ts';
import { projectDir } from '../paths.ts';
import { findFirstMove } from '../running.ts';
import type { DemoOutput } from './output.ts';

/** The commands that build a lab like the demo's, which stays up. */
export const LAB_COMMANDS = [
  'npm run lab -- up 3 --real-guests',
  'npm run lab -- configure setup',
  'npm run lab -- guest shop h3',
];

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

/** Returns the output of `gnt-ha report`, as soon as it shows the recovery from the victim's failure as over. */
export async function waitForReport(lab: Lab, master: string, victim: string): Promise<string> {
  const isOver = async (): Promise<true | NotYet> => {
    const { stdout } = await lab.exec(master, ['gnt-ha', 'report', '--output', 'json', victim]);
    return JSON.parse(stdout)?.isOver === true || new NotYet(stdout);
  };

  await lab.waitFor(`the end of the report on ${victim}`, isOver, 120_000, 1_000);
  return (await lab.exec(master, ['gnt-ha', 'report'])).stdout;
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
