// The facts from which `gnt-ha why` answers. `gnt-ha report --bug` saves them, so that any host can repeat the decisions.

import { type Failure, failure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { errorMessageOf } from '../env/format.ts';
import { readConfig } from '../ganeti/config.ts';
import { resolveName } from '../ganeti/names.ts';
import { readInstanceNames } from '../ganeti/ssconf.ts';
import { inspectMasterRole } from '../health/inspect.ts';
import type { ClusterStatus } from '../health/observe.ts';
import type { ClusterHealth } from '../health/rules/health.ts';
import type { RoleFacts } from '../master/rules/role.ts';
import { planNodePass } from '../nodes/rules/plan.ts';
import { Reason, type ReasonCode } from '../problems/codes.ts';
import type { Problem } from '../problems/problem.ts';
import { createReasonCodeFilter } from '../problems/reasons.ts';
import { advise, formatWithRemedy } from '../problems/remedy.ts';
import type { RepairFacts } from '../repair/facts.ts';
import { planRepairsWithoutSubmitting } from '../repair/pass.ts';
import { readLogbook } from '../report/logbook.ts';
import type { FailureRecord } from '../report/records.ts';
import type { Incident } from '../state/incident-tags.ts';

/** The answer about one node or instance. It is printed as `lead`, the problems, `notes`, and the remedies. */
export interface Explanation {
  readonly name: string;
  readonly lead: readonly string[];
  readonly problems: readonly Problem[];
  readonly notes: readonly string[];
  /** The lines that `--verbose` adds. */
  readonly evidence: readonly string[];
  /** The details that `--verbose` prints, as fields of the JSON output. */
  readonly json: object;
}

/**
 * The facts from which `gnt-ha why` builds its answer.
 *
 * `gnt-ha report --bug` saves all of them, so they must contain no secrets. Do not add Ganeti's configuration
 * objects or fence devices, whose parameters may be secret.
 */
export interface WhyCommandFacts
  extends Pick<ClusterStatus, 'snapshot' | 'plan' | 'health' | 'gaps' | 'events'> {
  /** The primary node of each instance, as far as this host knows it. */
  readonly primaries: ReadonlyMap<string, string | undefined>;
  /** The facts that determine whether this host could become the master. */
  readonly role: RoleFacts | undefined;
  /** The input of the repair planner, which only a working master has. */
  readonly repairs: RepairFacts | undefined;
  readonly failures: readonly FailureRecord[];
  readonly incidents: readonly Incident[];
}

/**
 * Collects the facts that `gnt-ha why` needs.
 *
 * @param typed The node or instance named on the command line. If omitted, all facts are collected.
 */
export async function gatherWhyCommandFacts(
  env: Env,
  status: ClusterStatus,
  typed?: string,
): Promise<WhyCommandFacts> {
  const { snapshot, plan, health, gaps, events } = status;
  const primaries = readPrimaries(env);
  const needsInstances = typed === undefined || resolveName(typed, [...primaries.keys()]) !== undefined;

  const [role, observed] = await Promise.all([
    inspectMasterRole(env, snapshot, typed),
    needsInstances && snapshot.onMaster
      ? planRepairsWithoutSubmitting({ env, trigger: 'why', isUnattended: true })
      : undefined,
  ]);

  const repairs = observed?.kind === 'ok' ? observed.value.facts : undefined;
  const { failures } = readLogbook(env);
  const incidents = status.repairs?.incidents ?? [];
  return { snapshot, plan, health, gaps, events, primaries, role, repairs, failures, incidents };
}

/** Returns the primary node of each instance. A node that is not a master candidate knows only the instances' names. */
function readPrimaries(env: Env): ReadonlyMap<string, string | undefined> {
  const config = readConfig(env).value;
  const primaries = new Map<string, string | undefined>();
  for (const name of readInstanceNames(env.files)) primaries.set(name, undefined);

  if (config !== undefined) {
    for (const { name, primary_node } of config.instances()) {
      primaries.set(name, config.nodes.get(primary_node)?.name);
    }
  }
  return primaries;
}

/** Returns the most urgent problem of the whole cluster that holds up a recovery, such as a pause or lost quorum. */
export function findProblemBlockingRecovery({ problems }: ClusterHealth): Problem | undefined {
  const stopsAll: readonly ReasonCode[] = [
    Reason.noQuorum,
    Reason.clusterStateUnknown,
    Reason.luxidUnusable,
    Reason.paused,
    Reason.pausesUnreadable,
    Reason.notSetUp,
    Reason.noMaster,
    Reason.repairsOff,
  ];

  return problems.find(
    (problem) =>
      stopsAll.includes(problem.code) || createReasonCodeFilter('stops-repairs', 'stalls')(problem),
  );
}

/** The format version of a bug report. Change it when the files of an older version can no longer be read. */
const FORMAT = 'ganeti-ha facts 2';

/** The size limit of a bug report. Ten thousand instances need about 10 MiB. */
const MAX_BYTES = 256 * 1024 * 1024;

/**
 * Formats the facts as the JSON of a bug report. The planned node changes are left out, because `gnt-ha why
 * --from` recomputes them from the facts.
 */
export function formatBugReportFile({ plan: _, ...facts }: WhyCommandFacts): string {
  return `${JSON.stringify({ format: FORMAT, ...facts }, toJson, 1)}\n`;
}

/** Encodes the values that JSON lacks: maps, sets, and infinity, which is the free disk space of a node without LVM. */
function toJson(_: string, value: unknown): unknown {
  if (value instanceof Map) return { map: [...value] };
  if (value instanceof Set) return { set: [...value] };
  return typeof value === 'number' && !Number.isFinite(value) ? { number: String(value) } : value;
}

function fromJson(_: string, value: unknown): unknown {
  if (typeof value !== 'object' || value === null || Object.keys(value).length !== 1) return value;
  if ('set' in value && Array.isArray(value.set)) return new Set(value.set);
  if ('map' in value && Array.isArray(value.map)) return new Map(value.map as [unknown, unknown][]);
  return 'number' in value && typeof value.number === 'string' ? Number(value.number) : value;
}

/**
 * Reads a file written by `gnt-ha report --bug`, calls `use` with its facts, and returns the result. Returns
 * a failure if the file is unusable, for example because another version wrote it.
 */
export function readBugReportFile<T>(
  { files }: Env,
  path: string,
  use: (facts: WhyCommandFacts) => T,
): T | Failure {
  const unusable = (why: string): Failure =>
    failure(
      formatWithRemedy(`${path} ${why}`, advise('To write a new one, run', 'gnt-ha report --bug FILE')),
    );

  const read = files.read(path, MAX_BYTES);
  if (read.kind !== 'ok') {
    return unusable(read.kind === 'missing' ? 'does not exist' : `cannot be read (${read.message})`);
  }

  try {
    // The content is not validated, because it is only displayed and never changes a cluster. At worst,
    // malformed content causes an exception, which is caught below.
    const saved: WhyCommandFacts & { format: unknown } = JSON.parse(read.value, fromJson);
    if (saved.format !== FORMAT) throw new Error('unknown format');
    return use({ ...saved, plan: planNodePass(saved.snapshot) });
  } catch (error) {
    return unusable(`cannot be read by this version (${errorMessageOf(error)})`);
  }
}
