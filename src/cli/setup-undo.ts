// `gnt-ha setup --undo`: removes ganeti-ha from the cluster.

import { filterTagsOfSetting } from '../cluster/rules/setting-tags.ts';
import { type Attempt, DONE } from '../env/attempt.ts';
import { SETTINGS_DIR } from '../env/paths.ts';
import { shell } from '../env/quote.ts';
import { isObserveOnly } from '../permissions/rules/observe-only.ts';
import { advise, formatRemedyForTerminal, formatWithRemedy } from '../problems/remedy.ts';
import { planAgentResourceRemoval, planClusterTeardown } from '../setup/apply.ts';
import { queryCibConfiguration } from '../setup/observe.ts';
import { planDisableFencePeerHandler } from '../setup/rules/drbd.ts';
import { planFenceDelayDeviceRemoval } from '../setup/rules/fencing-levels.ts';
import { planManagedHostsLinesRemoval } from '../setup/rules/hosts-file.ts';
import { REMOVE_OBSERVE_MODE_TAG_STEP } from '../setup/rules/mode.ts';
import { mayTearDownCluster } from '../setup/rules/plan.ts';
import { planRemoteNodeTeardown } from '../setup/rules/remote.ts';
import { addNewPropertyNamesToSteps } from '../setup/rules/renamed-properties.ts';
import type { SetupContext } from './setup-options.ts';
import { confirmAndRunSetupSteps } from './setup-run.ts';

/**
 * Removes ganeti-ha from Pacemaker, after asking the administrator. A Pacemaker cluster that `gnt-ha setup`
 * created is removed too.
 */
export async function undoSetup(context: SetupContext): Promise<Attempt> {
  const { env, facts, io } = context;
  printWhatIsRemoved(context);
  printWhatStays(context);

  const present = await queryCibConfiguration(env);
  if (context.dryRun) return DONE;

  const isOwn = mayTearDownCluster(facts);
  // A cluster that does not run has no resources to stop.
  const isRunning = !isOwn || present !== undefined;
  const steps = [...planDisableFencePeerHandler(facts, facts.drbd), ...planManagedHostsLinesRemoval(facts)];
  if (!isOwn) steps.push(...addNewPropertyNamesToSteps(facts, planFenceDelayDeviceRemoval(present)));
  if (isRunning) steps.push(...planAgentResourceRemoval());
  if (isOwn) steps.push(...planClusterTeardown(facts));
  if (isObserveOnly(facts.tags)) steps.push(REMOVE_OBSERVE_MODE_TAG_STEP);

  const undone = await confirmAndRunSetupSteps(context, steps);
  if (undone.kind === 'done') io.print('Done.\n');
  return undone;
}

function printWhatIsRemoved({ facts, io: { print } }: SetupContext): void {
  if (planDisableFencePeerHandler(facts, facts.drbd).length > 0) {
    print('The fence-peer handler is removed from DRBD, and suspended I/O resumes.\n');
  }
  print('The resources ganeti-master and ganeti-node are removed from Pacemaker.\n');

  const isOwn = mayTearDownCluster(facts);
  if (isOwn) {
    print(
      'Then Pacemaker and Corosync are stopped on all nodes, and their configuration and keys are deleted.\n',
    );
  }
  if (isOwn && planRemoteNodeTeardown(facts).length > 0) {
    print('Pacemaker Remote is stopped, too. Nodes that were master capable before become so again.\n');
  }
  if (isOwn && facts.offline.length > 0) {
    const remedy = advise('On each offline node, run later', 'systemctl disable --now pacemaker corosync');
    print(`${formatRemedyForTerminal(remedy)}\n`);
  }

  if (planManagedHostsLinesRemoval(facts).length > 0) {
    print('The lines that setup has added to /etc/hosts are removed.\n');
  }
}

function printWhatStays({ facts, io: { print } }: SetupContext): void {
  print("Ganeti's daemons and instances keep running.\n");
  if (!mayTearDownCluster(facts)) {
    print(
      'Any fence devices stay. Before you remove the package, delete those that use one of its programs.\n',
    );
  }

  for (const tag of filterTagsOfSetting(facts.tags, 'repairs.policy')) {
    const remedy = advise('To remove it', shell`gnt-cluster remove-tags ${tag}`);
    print(`${formatWithRemedy('The repair policy stays, because harep uses it', remedy)}\n`);
  }
  print(`The settings and passwords in ${SETTINGS_DIR} stay. A purge of the package removes them.\n`);
  if (facts.tags.some((tag) => tag.startsWith('ocf:') && !isObserveOnly([tag]))) {
    const remedy = advise('See', 'gnt-cluster list-tags');
    print(`${formatWithRemedy('The settings in cluster tags that begin with ocf: stay', remedy)}\n`);
  }

  for (const { name } of facts.nodes.filter((node) => node.isInMaintenance)) {
    const remedy = [
      ...advise('To return it to service before the undo', shell`gnt-ha readmit ${name}`),
      ...advise('Afterwards', shell`gnt-node modify --drained=no ${name}`),
    ];
    print(`${formatWithRemedy(`${name} is in maintenance, and stays drained`, remedy)}\n`);
  }
}
