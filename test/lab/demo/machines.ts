// The demo on the virtual machines of Vagrant. Their instances answer ping, but write no records.

import { addInstances, listInstances, type NewInstance } from '../instances.ts';
import { closeLab, type Lab, labAt, NotYet, openMachines } from '../lab.ts';
import { fullName } from '../network.ts';
import { waitForOffline } from '../timeline.ts';
import type { DemoResult, FailureTimes } from './figures.ts';
import type { DemoOutput } from './output.ts';
import { buildPackage, showCluster, waitForReport, waitForSameConfiguration, waitForStart } from './steps.ts';

/**
 * The only instance on h3. Each victim has just one, because an emulated machine needs minutes per instance.
 */
const ON_PLAIN_NODE: NewInstance = { name: 'shop', template: 'drbd', host: 'h3', secondary: 'h2' };
const ON_MASTER: NewInstance = { name: 'blog', template: 'sharedfile', host: 'h1' };

const WAITS = {
  package: 'the build of ganeti-ha',
  machines: 'the virtual machines',
  instances: 'the creation of the instances',
  plainFailover: 'the failover of the instance of h3',
  readmission: 'h3 to boot and to be added again',
  masterFailover: 'a new master, and the failover of the instance of h1',
  report: 'gnt-ha report',
} as const;

/**
 * Runs the demo on virtual machines. They are removed at the end, even after a failure, unless they were
 * already up.
 */
export async function runMachineDemo(output: DemoOutput): Promise<DemoResult> {
  const wait = output.planWaits(WAITS);
  output.step('building the package');
  await wait('package', buildPackage());

  output.step('bringing up three hosts: Corosync, Pacemaker, Ganeti, and our package');
  const wasUp = labAt().hosts.length > 0;
  const lab = await wait('machines', wasUp ? Promise.resolve(labAt()) : openMachines(3, 'setup'));

  try {
    output.step('creating an instance on h3 and one on h1');
    await wait('instances', createInstances(lab, [ON_PLAIN_NODE, ON_MASTER]));
    await showCluster(lab, 'h1', output);

    const plain = await wait('plainFailover', killHostOf(lab, ON_PLAIN_NODE, output));
    await showCluster(lab, 'h1', output);

    output.step('h3 boots again; an administrator re-adds it');
    await wait('readmission', bringBack(lab, 'h3'));

    const master = await wait('masterFailover', killHostOf(lab, ON_MASTER, output));
    const newMaster = master.masterHost ?? 'h2';
    await showCluster(lab, newMaster, output);

    const report = await wait('report', waitForReport(lab, newMaster, 'h1'));
    return { plain, master, report };
  } finally {
    if (!wasUp) await closeLab(lab);
    output.quote(
      wasUp ? 'The machines stay. To remove them: vagrant destroy -f' : 'The machines are removed.',
    );
  }
}

/**
 * Creates the instances, and repeats a failed creation. Ganeti allows a node 5 s to accept a call, which a busy
 * emulated machine sometimes exceeds.
 */
async function createInstances(lab: Lab, wanted: readonly NewInstance[]): Promise<void> {
  const createMissing = async (): Promise<true> => {
    const existing = await listInstances(lab, 'h1');
    await addInstances(
      lab,
      wanted.filter(({ name }) => !existing.has(name)),
    );
    return true;
  };

  await lab.waitFor('the creation of the instances', createMissing, 120_000, 1_000);
}

async function killHostOf(lab: Lab, instance: NewInstance, output: DemoOutput): Promise<FailureTimes> {
  const { name, template, host: victim } = instance;
  await waitForPing(lab, name, true, output);

  const killed = Date.now() / 1000;
  await lab.kill(victim);
  output.step(`${victim} loses its power`);
  await waitForPing(lab, name, false, output);

  const times = await waitForOffline(lab, victim, killed, 120_000);
  output.step(`${victim} is fenced, and marked offline in Ganeti`);

  const { at: started, host } = await waitForStart(lab, name, victim, killed);
  output.step(`${name} (${template}) runs on ${host}`);
  await waitForPing(lab, name, true, output);

  const heard = Date.now() / 1000;
  return { ...times, killed, started, ...(template === 'drbd' ? { heardOnDrbd: heard } : { heard }) };
}

/** Waits until an instance starts or stops answering pings from h2, which survives the whole demo. */
async function waitForPing(lab: Lab, name: string, shouldAnswer: boolean, output: DemoOutput): Promise<void> {
  const description = `${name} ${shouldAnswer ? 'answers' : 'does not answer'} ping`;
  const ping = () => lab.exec('h2', ['ping', '-c', '1', '-W', '1', name], { check: false });
  await lab.waitFor(description, async () => (await ping()).code === (shouldAnswer ? 0 : 1), 30_000);
  output.step(description);
}

/** Boots a repaired node and adds it to Ganeti again, as an administrator would. */
async function bringBack(lab: Lab, host: string): Promise<void> {
  const succeeds = async (argv: readonly string[]): Promise<true | NotYet> =>
    (await lab.exec(host, argv, { check: false })).code === 0 || new NotYet(argv.join(' '));

  await lab.boot(host);
  const hasStarted = () => succeeds(['test', '-e', '/run/ganeti-ha/node.started']);
  await lab.waitFor(`ganeti-node started on ${host}`, hasStarted, 60_000);

  // Ganeti's init script must not start daemons while `gnt-node add` restarts them.
  await succeeds(['systemctl', 'is-system-running', '--wait']);
  const readd = ['gnt-node', 'add', '--readd', '--no-ssh-key-check', fullName(host)];
  await lab.waitFor(`${host} in Ganeti`, () => lab.exec('h1', readd, { timeoutMs: 120_000 }), 120_000, 1_000);

  // `gnt-node add` may leave ConfD stopped, until ganeti-watcher runs this command within five minutes.
  // A plain `start` fails on Debian if ConfD is already running.
  const startConfd = () => succeeds(['/usr/lib/ganeti/daemon-util', 'check-and-start', 'ganeti-confd']);
  await lab.waitFor(`ConfD on ${host}`, startConfd, 30_000);

  await waitForSameConfiguration(lab);
}
