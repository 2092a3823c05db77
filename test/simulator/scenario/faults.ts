// Faults that a scenario injects into Pacemaker, Ganeti and the agents.

import type { SimGaneti } from '../ganeti/administrator.ts';
import type { SimPacemaker } from '../pacemaker/administrator.ts';
import {
  forEachHost,
  parseChoice,
  parseDurationArgument,
  parseHostArgument,
  type ScenarioFaults,
  VerbError,
  type Verbs,
} from './cluster.ts';

const DELIVERY = { delivered: 'deliver', lost: 'lose', twice: 'twice' } as const;

const JOB_FAULTS = {
  normal: undefined,
  slow: { slowMs: 60_000 },
  failing: { error: ['OpExecError', ['simulated failure']] },
  stuck: { stuck: true },
  waiting: undefined,
  'without-resources': {
    error: [
      'OpPrereqError',
      ["Can't compute nodes using iallocator 'hail': simulated", 'insufficient_resources'],
    ],
  },
} as const;

const FENCING_FAILURE_MS = 1_000;

/**
 * Returns the faults of a scenario, all switched off, and makes the simulated Pacemaker and Ganeti obey them.
 *
 * @param fenceMs The time that a working fence device needs.
 */
export function connectFaults(pacemaker: SimPacemaker, ganeti: SimGaneti, fenceMs: number): ScenarioFaults {
  const scenario: ScenarioFaults = {
    fencingFails: new Set(),
    fencingLies: new Set(),
    fencingTakes: new Map(),
    notifies: 'delivered',
    crash: new Map(),
    hangingPacemaker: new Set(),
    hangingCibadmin: new Set(),
    startsFail: new Set(),
    nextStartHalfFails: new Set(),
    jobs: 'normal',
    instanceJobs: 'normal',
    failover: 'normal',
  };

  connectPacemakerFaults(scenario, pacemaker, fenceMs);
  connectGanetiFaults(scenario, ganeti);
  return scenario;
}

function connectPacemakerFaults(scenario: ScenarioFaults, { faults }: SimPacemaker, fenceMs: number): void {
  faults.notify = () => DELIVERY[scenario.notifies];

  faults.dieAtStep = ({ node, action }) => {
    const crash = scenario.crash.get(node);
    if (crash === undefined || (crash.action ?? action) !== action) return undefined;
    scenario.crash.delete(node);
    return crash.step;
  };

  faults.program = ({ name }, program) => {
    const isHanging =
      scenario.hangingPacemaker.has(name) || (program === 'cibadmin' && scenario.hangingCibadmin.has(name));
    return isHanging ? 'hang' : undefined;
  };

  faults.fence = (target) => {
    const ms = scenario.fencingTakes.get(target);
    if (scenario.fencingFails.has(target)) return { ok: false, ms: ms ?? FENCING_FAILURE_MS };
    const hasEffect = !scenario.fencingLies.has(target);
    return { ok: true, effect: hasEffect, ms: Math.max(ms ?? fenceMs, fenceMs) };
  };
}

function connectGanetiFaults(scenario: ScenarioFaults, ganeti: SimGaneti): void {
  ganeti.faults.job = ({ OP_ID: opId }) => {
    // A fault of all jobs takes precedence over a fault of instance jobs.
    const usesInstanceFault = opId.startsWith('OP_INSTANCE_') && scenario.jobs === 'normal';
    return JOB_FAULTS[usesInstanceFault ? scenario.instanceJobs : scenario.jobs];
  };

  ganeti.faults.waitsForLock = ({ OP_ID: opId }) =>
    opId.startsWith('OP_INSTANCE_') && scenario.instanceJobs === 'waiting';
  ganeti.faults.startFails = ({ name }) => scenario.startsFail.has(name);
  ganeti.faults.startHalfFails = ({ name }) => scenario.nextStartHalfFails.delete(name);
  ganeti.faults.failover = () => (scenario.failover === 'normal' ? undefined : scenario.failover);
}

/** Commands that cause faults or end them. */
export const faultVerbs: Verbs = {
  'fencing-fails': forEachHost('HOST…', 'its fence device fails', ({ faults }, { name }) =>
    faults.fencingFails.add(name),
  ),
  'fencing-lies': forEachHost(
    'HOST…',
    'its fence device always says "off", and so reports success without doing anything',
    ({ faults }, { name }) => faults.fencingLies.add(name),
  ),
  'fencing-works': forEachHost('HOST…', 'its fence device works again', ({ faults }, { name }) => {
    faults.fencingFails.delete(name);
    faults.fencingLies.delete(name);
    faults.fencingTakes.delete(name);
  }),
  'fencing-takes': {
    usage: 'HOST DURATION',
    description: 'its fence device takes DURATION',
    act: ({ world, faults }, [name, duration = '']) => {
      faults.fencingTakes.set(parseHostArgument(world, name).name, parseDurationArgument(duration));
    },
  },
  notifies: {
    usage: 'delivered|lost|twice',
    description: 'what happens to notifications of the clone',
    act: ({ faults }, [mode]) => {
      faults.notifies = parseChoice(mode, ['delivered', 'lost', 'twice']);
    },
  },
  'crash-agent': {
    usage: 'HOST STEP [ACTION]',
    description:
      'the next action there (such as start) is killed at this step; each write, program and request is a step',
    act: ({ world, faults }, [name, step, action]) => {
      if (!/^[1-9]\d*$/.test(step ?? '')) throw new VerbError(`"${step ?? ''}" is not a step`);
      faults.crash.set(parseHostArgument(world, name).name, { step: Number(step), action });
    },
  },
  'hang-pacemaker': forEachHost('HOST…', 'crm_mon and similar programs hang there', ({ faults }, { name }) =>
    faults.hangingPacemaker.add(name),
  ),
  'hang-cibadmin': forEachHost(
    'HOST…',
    "only cibadmin, which reads Pacemaker's configuration, hangs there",
    ({ faults }, { name }) => faults.hangingCibadmin.add(name),
  ),
  'wake-pacemaker': forEachHost('HOST…', 'these programs answer again', ({ faults }, { name }) => {
    faults.hangingPacemaker.delete(name);
    faults.hangingCibadmin.delete(name);
  }),
  jobs: {
    usage: 'normal|slow|failing|stuck',
    description: 'how jobs behave from now on',
    act: ({ faults }, [mode]) => {
      faults.jobs = parseChoice(mode, ['normal', 'slow', 'failing', 'stuck']);
    },
  },
  failovers: {
    usage: 'normal|exit-1-after|dies',
    description: 'how gnt-cluster master-failover ends from now on',
    act: ({ faults }, [mode]) => {
      faults.failover = parseChoice(mode, ['normal', 'exit-1-after', 'dies']);
    },
  },
};
