// A cluster without ganeti-ha and Pacemaker, which suffers the same events as an armed cluster.

import { INSTANCE_START_GATE_HOOKS } from '../../src/ganeti/job-preconditions.ts';
import type { ScenarioCluster, ScenarioCommand, SimCluster } from '../simulator/scenario/cluster.ts';
import { bootCluster, runCommand } from '../simulator/scenario/scenario.ts';

/** The commands that concern only ganeti-ha, Pacemaker or a fence device. */
const ARMED_ONLY = /^(gnt-ha|expect-votes|skip-idle-time|when|fencing-\w+|\w+-cluster)$/;

/** Starts the cluster with Ganeti alone, and runs it until this time. */
export async function startGanetiAlone(cluster: ScenarioCluster, untilMs: number): Promise<SimCluster> {
  const alone = bootCluster({ ...cluster, drbd_handler: false, tags: [] }, { startAtBoot: false });

  for (const { disk } of alone.world.hosts) {
    for (const hook of INSTANCE_START_GATE_HOOKS) disk.remove(`/etc/ganeti/hooks/${hook}.d/ganeti-ha`);
  }
  alone.world.start = ({ name }) => {
    throw new Error(`A program of ganeti-ha was started on ${name}, which should run Ganeti alone.`);
  };

  await alone.world.runUntil(untilMs);
  if (alone.ganeti.instances().some(({ runsOn }) => runsOn.length === 0)) {
    throw new Error('With Ganeti alone, not all guests have started, so there is nothing to compare.');
  }
  return alone;
}

/** Repeats a command that the armed cluster has received. */
export function repeatCommand(alone: SimCluster, command: ScenarioCommand): void {
  if (ARMED_ONLY.test(command.verb)) return;

  // Without ganeti-ha and Pacemaker, nothing delays a shutdown.
  const verb = command.verb === 'systemctl-poweroff' ? 'power-off' : command.verb;
  runCommand(alone, { ...command, verb }, 'Ganeti alone');
}
