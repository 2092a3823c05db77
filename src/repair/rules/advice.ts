// What an administrator should do about an instance that is not healthy. The safe remedy comes first.

import { DOCS_DIR } from '../../env/paths.ts';
import { findBadCopy, isOnlyOld } from '../../instances/rules/mirror.ts';
import { adviseOn } from '../../permissions/rules/situation.ts';
import type { Refusal } from '../../permissions/rules/table.ts';
import { advise, type Remedy } from '../../problems/remedy.ts';
import type { BrokenDiagnosis, InstancePlan, Policy, RepairFacts } from '../facts.ts';
import { AUTOREPAIR_PREFIX } from '../tags.ts';
import { storageOf } from './diagnose.ts';
import { adviseReturn } from './observed.ts';
import { formatTagRemoval } from './policy.ts';

type RepairNodes = RepairFacts['nodes'];

/**
 * Returns one line on what to do. `stop`: why no repair begins by itself, if that is so.
 * `advice.slow.test.ts` checks it for each row of the decision table.
 */
export function adviseOnInstance(line: InstancePlan, nodes: RepairNodes, stop: Refusal | undefined): Remedy {
  const { diagnosis } = line;
  const ofBlock = diagnosis.kind === 'blocked' ? diagnosis.remedy : undefined;
  return adviseOnUnreachableData(line, nodes) ?? ofBlock ?? adviseOnRepair(line, nodes, stop);
}

/**
 * While no node in service has the current data, the only advice is to get that node back. Whatever else lets the repair
 * continue could end in a reinstallation: a fencing, a retry, a resume, or the removal of a tag.
 * Scenario: `a-guest-with-local-disks-waits-for-its-node`.
 */
function adviseOnUnreachableData({ policy, diagnosis, subject: instance }: InstancePlan, nodes: RepairNodes) {
  const { name, primary, secondary = primary, observed, tags } = instance;
  const isAway = (node: string): boolean => {
    const { state = 'unknown', isOff = false } = nodes.get(node) ?? {};
    return isOff || state === 'dead' || state === 'unknown' || state === 'offline-running';
  };
  // The remedies of these rules deal with the copies themselves.
  if (diagnosis.kind === 'blocked' && ['runs-twice', 'old-copy'].includes(diagnosis.rule)) return undefined;
  const bad = findBadCopy(observed, secondary);
  const hasOtherCopy = !isAway(secondary) && bad === undefined;
  if (storageOf(instance) === 'shared' || !isAway(primary) || hasOtherCopy) return undefined;
  const mayErase =
    (policy.kind === 'allowed' && policy.type === 'reinstall') ||
    (policy.kind !== 'suspended' &&
      tags.some((tag) => tag.startsWith(`${AUTOREPAIR_PREFIX}pending:reinstall:`)));
  const suspend = advise(
    'A repair may erase its disks. To prevent that, run',
    `gnt-instance add-tags ${name} ${AUTOREPAIR_PREFIX}suspend`,
  );
  const lastResort =
    secondary !== primary && (bad === undefined || isOnlyOld(bad))
      ? `the copy on ${secondary} may be usable: see ${DOCS_DIR}/how-to/drbd.md`
      : 'restore a backup.';
  const advice =
    nodes.get(primary)?.state === 'offline-running'
      ? advise('Run', `gnt-ha readmit --bring-back ${primary}`)
      : [...adviseReturn(primary), ...advise(`If ${primary} is lost for good, ${lastResort}`)];
  return mayErase ? [...suspend, ...advice] : advice;
}

function adviseOnRepair(line: InstancePlan, nodes: RepairNodes, stop: Refusal | undefined): Remedy {
  const { state, policy, diagnosis, action, lack } = line;
  const { name, primary, secondary = '' } = line.subject;
  const wait = action.kind === 'wait' ? action.wait : undefined;
  if (policy.kind === 'suspended') {
    return advise('If the suspension is no longer needed, run', formatTagRemoval(policy.from, policy.tag));
  }
  if (state === 'unclear') return advise('Correct that tag.');
  if (state === 'failed' && (action.kind === 'none' || line.ended === 'failure')) {
    return advise(
      'Fix the cause, which gnt-ha report --log shows. Then run',
      `gnt-ha repair --retry ${name}`,
    );
  }
  if (state === 'not-allowed' && diagnosis.kind === 'broken') {
    const away = [primary, secondary].find((node) => nodes.get(node)?.state === 'dead');
    const bringBack = away === undefined ? [] : adviseReturn(away);
    const byHand = diagnosis.step === 'start' ? advise('Run', `gnt-instance startup ${name}`) : bringBack;
    return [...byHand, ...advisePolicy(policy, diagnosis)];
  }
  if (lack !== undefined) return advise('Provide what is missing on that node. The repair then continues.');
  if (wait === 'no-resources') return advise('Bring a node back, or stop instances that you do not need.');
  if (wait === 'stopped') return adviseOnStop(name, stop);
  if (wait === 'node-return') {
    return [
      ...advise(`When ${secondary} is up, run`, `gnt-ha readmit --bring-back ${secondary}`),
      ...advise('To create a new mirror now, run', `gnt-ha repair ${name}`),
    ];
  }
  return state === 'failed' || wait === 'retry-later'
    ? advise(
        'ganeti-ha keeps trying. Find the cause in /var/log/ganeti/kvm on its node, or with',
        'gnt-job list --error',
      )
    : advise('Wait for the jobs to end. To see them, run', 'gnt-job list');
}

/** The most specific tag wins, so the configuration file does not help against the tag of an instance or a group. */
function advisePolicy(policy: Policy, { type }: BrokenDiagnosis): Remedy {
  const from = policy.kind === 'none' ? undefined : policy.from;
  return from?.object === 'instance' || from?.object === 'group'
    ? advise(
        `To allow this repair, change the policy tag of ${from.object} ${from.name} to ${AUTOREPAIR_PREFIX}${type}`,
      )
    : advise('To allow such repairs, run', `gnt-ha setup --set repairs.policy=${type}`);
}

/** Returns the advice for a repair that the table of permissions forbids. */
function adviseOnStop(instance: string, stop: Refusal | undefined): Remedy {
  // Scenario: `in-observe-mode-the-advice-starts-a-guest-whose-node-is-back`.
  const isLeftToPerson = stop?.kind === 'observe-only' || stop?.kind === 'repairs-off';
  if (isLeftToPerson) return advise('Run', `gnt-ha repair ${instance}`);
  if (stop?.kind === 'newer-master') return adviseOn(stop);

  return advise('Fix what stops the repairs. To end a pause, run', 'gnt-ha resume');
}
