// The questions of `gnt-ha check` about Ganeti: job queue, maintenance daemon, clocks, certificates and versions.

import { listSome } from '../../env/format.ts';
import { NOTIFY_DIR } from '../../env/paths.ts';
import { RESTORE_HOOKS } from '../../ganeti/hooks.ts';
import type { JobOutcome } from '../../ganeti/jobs.ts';
import type { VerifyReport } from '../../ganeti/noded.ts';
import { formatProblem } from '../../health/texts.ts';
import { is } from '../../ocf/reasons.ts';
import type { Problem } from '../../ocf/result.ts';
import type { Readiness } from '../node-hook.ts';
import { assessLookups } from './dns.ts';
import { assessDrbd } from './drbd.ts';
import {
  type Answer,
  adviseSilent,
  type CheckFacts,
  type FactsOnMaster,
  type Finding,
  type FoundFilter,
  failed,
  findWorst,
  GANETI_UNREADABLE,
  hasCode,
  type MasterFacts,
  ok,
  onMaster,
  type Question,
  selectProblems,
  unknown,
  warning,
  warningUnlessAccepted,
} from './finding.ts';

/** Would Ganeti run the jobs after a failure? */
export const GANETI_QUESTIONS: Readonly<Record<string, Question>> = {
  'job-queue': onMaster(assessQueue),
  'maintenance-daemon': onMaster(assessDaemon),
  clocks: onMaster(assessClocks),
  dns: onMaster(assessLookups),
  certificates: assessCertificates,
  versions: onMaster(assessVersions),
  drbd: onMaster(assessDrbd),
  tags: assessTags,
  notifications: onMaster(assessNotifications),
};

const ASK_LUXID = 'See: gnt-cluster master-ping';

/** One slot for the job that marks the node offline, one for a job that already waits for that node. */
const MIN_FREE_SLOTS = 2;

function assessQueue(facts: FactsOnMaster): Finding {
  const { ganeti } = facts.snapshot;
  const { maxRunningJobs, trialJob, queue, filter } = facts.master;
  const drained = selectProblems(facts, hasCode('GNH115'), () => true);
  if (drained !== undefined) return drained;
  if (maxRunningJobs.kind === 'unknown') return unknown(maxRunningJobs.message, ASK_LUXID);
  if (ganeti === undefined) return unknown('luxid does not list its jobs', ASK_LUXID);
  const free = maxRunningJobs.value - ganeti.jobs.filter(({ status }) => status !== 'queued').length;
  if (free < MIN_FREE_SLOTS)
    return warning(
      `only ${free} of ${maxRunningJobs.value} job slots are free, so a failover may have to wait`,
      'See: gnt-job list --running. To have more slots: gnt-cluster modify --max-running-jobs=N',
    );
  const stalled = queue.kind === 'known' && queue.value.kind === 'stalled' ? queue.value.problem : undefined;
  return (
    findWorst([
      filter.kind === 'known' && filter.value ? assessFilter(filter.value) : undefined,
      trialJob?.kind === 'known' ? assessTrialJob(trialJob.value) : undefined,
      stalled && failed(formatProblem(stalled), ''),
      ...[trialJob, queue, filter].map((answer) =>
        answer?.kind === 'unknown' ? unknown(answer.message, ASK_LUXID) : undefined,
      ),
    ]) ?? ok(`a job has run, and ${free} of ${maxRunningJobs.value} job slots are free`)
  );
}

function assessFilter({ uuid, action, isCertain }: FoundFilter): Finding {
  const remedy = `See: gnt-filter info ${uuid}`;
  if (!isCertain)
    return unknown(`the job filter ${uuid} (${action}) may match the jobs after a failure`, remedy);
  return action === 'RATE_LIMIT'
    ? warning(`the job filter ${uuid} slows down the jobs after a failure`, remedy)
    : failed(`the job filter ${uuid} (${action}) holds back the jobs after a failure`, remedy);
}

function assessTrialJob(outcome: JobOutcome): Finding | undefined {
  const remedy = 'See the line tags, and /var/log/ganeti/luxi-daemon.log';
  switch (outcome.kind) {
    case 'success':
      return undefined;
    case 'unfinished':
      // A job that luxid has started may only be slow, as beside a backup.
      return outcome.status === 'queued'
        ? failed('a job that does nothing is still queued, although slots are free', remedy)
        : unknown(`a job that does nothing is still ${outcome.status}`, 'See: gnt-job list --running');
    case 'failed':
      return failed(`a job that does nothing has failed: ${outcome.error}`, remedy);
    case 'gone':
      return failed('luxid has lost a job that it had accepted', remedy);
    default:
      return outcome satisfies never;
  }
}

/** The lines `tags`, `notifications` and `monitors` have the other problems of the daemon. */
function assessDaemon(facts: CheckFacts): Finding {
  const isSelected = (problem: Problem): boolean =>
    (is('daemon', 'stops-repairs')(problem) || problem.code === 'GNH415') &&
    !hasCode('GNH381', 'GNH405', 'GNH470')(problem);
  const isFatal = (problem: Problem): boolean => is('stops-repairs')(problem) || problem.code === 'GNH430';
  return selectProblems(facts, isSelected, isFatal) ?? ok('ganeti-maintd completes its passes');
}

/** Ganeti refuses nodes beyond this (constants.NODE_MAX_CLOCK_SKEW). */
const MAX_SKEW_MS = 150_000;

/** A larger difference means that time synchronisation does not work. */
const SUSPICIOUS_SKEW_MS = 10_000;

function assessClocks({ master: { nodes } }: FactsOnMaster): Finding {
  const { known, unresponsive } = splitAnswers(nodes);
  const skewed = known.filter(([, { clockMs }]) => Math.abs(clockMs) > SUSPICIOUS_SKEW_MS);
  const [first] = skewed;
  if (first === undefined) return unresponsive ?? ok('the clocks of all nodes agree');
  const skewText = skewed.map(([node, { clockMs }]) => `${node} ${Math.round(clockMs / 1000)} s`).join(', ');
  const remedy = `Check the time server on ${first[0]}: timedatectl`;
  return skewed.some(([, { clockMs }]) => Math.abs(clockMs) > MAX_SKEW_MS)
    ? failed(`clocks differ from the master's by more than Ganeti accepts: ${skewText}`, remedy)
    : warning(`clocks differ from the master's: ${skewText}`, remedy);
}

function splitAnswers<T>(answers: ReadonlyMap<string, Answer<T>>): {
  readonly known: readonly (readonly [node: string, value: T])[];
  /** Undefined if all nodes have answered. */
  readonly unresponsive: Finding | undefined;
} {
  const known = [...answers].flatMap(([node, answer]) =>
    answer.kind === 'known' ? [[node, answer.value] as const] : [],
  );
  const missing = [...answers].flatMap(([node, answer]) =>
    answer.kind === 'unknown' ? [`${node}: ${answer.message}`] : [],
  );
  return {
    known,
    unresponsive:
      missing.length === 0 ? undefined : unknown(missing.join('; '), adviseSilent(answers.values())),
  };
}

const DAY_MS = 86_400_000;

/** The limits of `gnt-cluster verify`. */
const WARN_DAYS = 30;
const FAIL_DAYS = 7;

function assessCertificates({ certificates, master, snapshot: { nowMs } }: CheckFacts): Finding {
  const { known, unresponsive } = splitAnswers(master?.nodes ?? new Map<string, Answer<VerifyReport>>());
  const shared = certificates.flatMap(({ file, endsMs }) => {
    if (endsMs === undefined) return [];
    const days = Math.floor((endsMs - nowMs) / DAY_MS);
    const text = days < 0 ? `${file} has ended` : `${file} ends in ${days} days`;
    return days < WARN_DAYS ? [{ isUrgent: days < FAIL_DAYS, text, renew: renewalOf(file) }] : [];
  });
  const ofNodes = known.flatMap(([node, { certificate }]) =>
    certificate === undefined
      ? []
      : [
          {
            isUrgent: certificate.level === 'error',
            text: `${node}: ${certificate.text}`,
            renew: NODE_RENEWAL,
          },
        ],
  );
  const bad = [...shared, ...ofNodes];
  if (bad.length > 0) {
    const assess = bad.some(({ isUrgent }) => isUrgent) ? failed : warning;
    const options = new Set(bad.flatMap(({ renew }) => renew));
    return assess(
      bad.map(({ text }) => text).join('; '),
      `Run: gnt-cluster renew-crypto ${[...options].join(' ')}`,
    );
  }
  const unread = certificates.filter(({ endsMs }) => endsMs === undefined).map(({ file }) => file);
  if (unread.length > 0) return unknown(`${unread.join(', ')} cannot be read`, 'Run gnt-ha as root');
  return unresponsive ?? ok(`no certificate ends in the next ${WARN_DAYS} days`);
}

const NODE_RENEWAL = ['--new-node-certificates'];

/** The certificate of the cluster signs those of the nodes. */
function renewalOf(file: string): readonly string[] {
  return file.endsWith('rapi.pem')
    ? ['--new-rapi-certificate']
    : ['--new-cluster-certificate', ...NODE_RENEWAL];
}

const OLDEST_GANETI = 3;

function assessVersions({ master: { nodes, programs, readiness }, fencing }: FactsOnMaster): Finding {
  const { known, unresponsive } = splitAnswers(nodes);
  const releases = groupNodes(known.map(([node, { release }]) => [node, release]));
  const old = known.find(([, { release }]) => Number.parseInt(release, 10) < OLDEST_GANETI);
  if (old !== undefined)
    return failed(`Ganeti ${old[1].release} on ${old[0]} is too old`, 'Upgrade Ganeti to 3.0 or later');
  if (releases.size > 1)
    return warning(`Ganeti differs: ${describeGroups(releases)}`, 'Install the same version on all nodes');
  const sizes = splitAnswers(programs);
  const bare = sizes.known.flatMap(([node, size]) => (size === 'missing' ? [node] : []));
  if (bare.length > 0)
    return failed(`ganeti-ha is not installed on ${bare.join(', ')}`, 'Install the package ganeti-ha there');
  const versions = groupNodes(splitAnswers(readiness).known.map(([node, { version }]) => [node, version]));
  if (versions.size > 1)
    return warning(
      `ganeti-ha differs: ${describeGroups(versions)}`,
      'Install the newest version on all nodes. Then run gnt-ha check again',
    );
  const builds = groupNodes(sizes.known.map(([node, size]) => [node, String(size)]));
  if (builds.size > 1) {
    const sides = [...builds.values()].map((names) => names.join(', ')).join(' and on ');
    return warning(`ganeti-ha differs on ${sides}`, 'Install the same package on all nodes');
  }
  const features = groupNodes(fencing.kind === 'known' ? [...fencing.report.featureSets] : []);
  if (features.size > 1)
    return warning(
      `Pacemaker differs (feature set): ${describeGroups(features)}`,
      'Install the same version on all nodes',
    );
  return (
    findWorst([
      findMissingHooks(readiness),
      findMissedSetup(readiness),
      unresponsive ?? sizes.unresponsive ?? splitAnswers(readiness).unresponsive,
      fencing.kind === 'unknown' ? unknown(fencing.message, 'See: systemctl status pacemaker') : undefined,
    ]) ?? ok(`Ganeti ${[...releases.keys()].join()} and the same programs on all nodes`)
  );
}

/** Nothing else would notice that the gate is gone, because Ganeti runs a job also without a hook. */
function findMissingHooks(readiness: MasterFacts['readiness']): Finding | undefined {
  const lacking = splitAnswers(readiness).known.filter(([, { missingHooks }]) => missingHooks?.length);
  if (lacking.length === 0) return undefined;
  const hooks = new Set(lacking.flatMap(([, { missingHooks = [] }]) => missingHooks));
  const text = `hooks of ganeti-ha are missing or changed on ${listSome(lacking.map(([node]) => node))}: ${listSome([...hooks])}`;
  return { ...warning(text, RESTORE_HOOKS), isDue: true };
}

/** An offline node gets no change from setup. */
function findMissedSetup(readiness: MasterFacts['readiness']): Finding | undefined {
  const { known } = splitAnswers(readiness);
  const newestMs = Math.max(...known.map(([, { setupMs = 0 }]) => setupMs));
  const behind = known.filter(([, { setupMs }]) => (setupMs ?? newestMs) < newestMs);
  if (behind.length === 0) return undefined;
  const text = `a setup has not reached ${listSome(behind.map(([node]) => node))}, so fencing may use an old password there`;
  return { ...warning(text, 'Run on the master: gnt-ha setup'), isDue: true };
}

/** Returns the nodes that have each value. */
function groupNodes(
  values: readonly (readonly [node: string, value: string])[],
): ReadonlyMap<string, readonly string[]> {
  const groups = Map.groupBy(values, ([, value]) => value);
  return new Map([...groups].map(([value, pairs]) => [value, pairs.map(([node]) => node)]));
}

function describeGroups(groups: ReadonlyMap<string, readonly string[]>): string {
  return [...groups].map(([value, nodes]) => `${value} on ${nodes.join(', ')}`).join('; ');
}

function assessTags(facts: CheckFacts): Finding {
  const notAscii = facts.master?.needs?.notAscii ?? [];
  if (notAscii.length > 0)
    return failed(
      `Ganeti's configuration has letters that are not ASCII, so jobs and master failovers fail: ${listSome(notAscii)}`,
      'No job can remove them. Stop the master role, and edit config.data on all master candidates',
    );
  const isUnread = facts.master !== undefined && facts.master.needs === undefined;
  return (
    selectProblems(facts, hasCode('GNH311', 'GNH405')) ??
    (isUnread ? GANETI_UNREADABLE : ok('all tags have an effect'))
  );
}

/** Each node may be the one that is left to send. */
function assessNotifications(facts: FactsOnMaster): Finding {
  const { known, unresponsive } = splitAnswers(facts.master.readiness);
  const all = [...new Set(known.flatMap(([, { notify }]) => notify.receivers))];
  const nodesWith = (isWanted: (notify: Readiness['notify']) => boolean): string =>
    listSome(known.flatMap(([node, { notify }]) => (isWanted(notify) ? [node] : [])));
  const refusals = known.flatMap(([node, { notify }]) => notify.refusals.map((text) => `${node}: ${text}`));
  if (refusals.length > 0) return warning(listSome(refusals, '; '), '');
  if (all.length === 0) {
    const remedy = 'Run: gnt-ha setup --notify mailto:ADDRESS';
    const nobody = warningUnlessAccepted(
      facts,
      'no-notifications',
      'nobody would be told of a failure',
      remedy,
    );
    return known.length === 0 ? (unresponsive ?? nobody) : nobody;
  }
  const lacking = nodesWith((notify) => all.some((name) => !notify.receivers.includes(name)));
  const withoutCron = nodesWith((notify) => !notify.hasCron);
  return (
    findWorst([
      lacking === ''
        ? undefined
        : warning(
            `some receivers are missing on ${lacking}`,
            `Run for each: gnt-cluster copyfile ${NOTIFY_DIR}/NAME`,
          ),
      withoutCron === ''
        ? undefined
        : warning(
            `cron does not run on ${withoutCron}, so a lost quorum may not be told`,
            'Install it there, and run: systemctl enable --now cron',
          ),
      selectProblems(facts, hasCode('GNH470')),
      unresponsive,
    ]) ?? ok(`each node would notify ${listSome(all)}`)
  );
}
