// The maintenance daemon's task that finds out, before any failure, which OSDs and Ceph clients each node has.

import * as v from 'valibot';
import { observeClusterForCli } from '../cluster/observe.ts';
import { isLostOrFenced } from '../cluster/rules/node-state.ts';
import { findNodesWithState } from '../cluster/rules/snapshot.ts';
import { type Attempt, failure, type Result } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { listOsdsAndWatchers } from '../ganeti/ceph.ts';
import { sendHookRequest } from '../ganeti/hooks.ts';
import { STRING_LIST_SCHEMA } from '../ganeti/luxi-table.ts';
import { NODE_CHECK_HOOK_NAME } from '../ganeti/node-requirements.ts';
import { listRbdDisks, type RbdDisk } from '../ganeti/shared-disks.ts';
import { readSsconf, type Ssconf } from '../ganeti/ssconf.ts';
import type { RepairInputs } from '../repair/load.ts';
import type { LastRunTiming, PeriodicTask, RepairPassOutcomeForTask } from '../state/task.ts';
import { findCephOwners } from './rules/owners.ts';
import { readCephOwners, writeCephOwners } from './store.ts';

/** How long the task rests after a survey, if a guest has started or moved since, and if none has. */
const REST_MS = { changed: 5_000, unchanged: 60_000 } as const;

/** A survey that takes longer than this prolongs the rest in proportion, up to `MAX_REST_FACTOR` times. */
const USUAL_SURVEY_MS = 1_000;

const MAX_REST_FACTOR = 10;

const HOOK_TIMEOUT_MS = 10_000;

/**
 * Keeps the list of each node's OSDs and clients current, on the master and on the other candidates.
 *
 * The list cannot be made after a death, because Ceph then stalls, and the next node may already have the
 * images open. An outdated list only lacks the newest clients, for which Ceph waits as it does without us.
 * Scenario: `ceph-is-told-of-a-fenced-master-by-its-successor`.
 */
export class CephSurveyTask implements PeriodicTask<RepairInputs> {
  readonly name = 'ceph-survey';
  readonly #env: Env;
  readonly #isRecovering: () => boolean;
  #disks: readonly RbdDisk[] = [];
  /** A text that changes when a guest starts or moves, as of the last repair pass and of the last survey. */
  readonly #guests = { now: '', surveyed: '' };
  #lastFailure = '';

  constructor(env: Env, isRecovering: () => boolean) {
    this.#env = env;
    this.#isRecovering = isRecovering;
  }

  follow(pass: RepairPassOutcomeForTask<RepairInputs>): void {
    const config = pass.value?.instancesSnapshot.access?.config.source;
    if (pass.kind !== 'ok' || config === undefined) return;

    const running = pass.value.facts.instances.filter(({ observed }) => observed.state.kind === 'running');
    this.#disks = hasNodeJustDied(pass.value) ? [] : listRbdDisks(config);
    this.#guests.now = `${config.serial} ${running.length}`;
  }

  isDue({ sinceEndMs, tookMs }: LastRunTiming): boolean {
    const restMs = this.#guests.now === this.#guests.surveyed ? REST_MS.unchanged : REST_MS.changed;
    const factor = Math.min(MAX_REST_FACTOR, Math.max(1, tookMs / USUAL_SURVEY_MS));
    return this.#disks.length > 0 && sinceEndMs >= restMs * factor && !this.#isRecovering();
  }

  async run(): Promise<boolean> {
    this.#guests.surveyed = this.#guests.now;
    const result = await renewCephOwners(this.#env, this.#disks);

    const message = result.kind === 'failed' ? result.message : '';
    if (message !== '' && message !== this.#lastFailure) {
      this.#env.log('info', `the list of Ceph's OSDs and clients was not renewed: ${message}`);
    }
    this.#lastFailure = message;
    return result.kind === 'done';
  }
}

/**
 * A survey right after a death would fail, and could delay Ceph's election: see `DELAY_MS` of the shortcut.
 * `isRecovering` becomes true only after the first pass that shows the death.
 */
function hasNodeJustDied({ instancesSnapshot, membership }: RepairInputs): boolean {
  return instancesSnapshot.cluster.nodes.some(
    ({ name, offline }) => !offline && isLostOrFenced(membership.states.get(name)?.state),
  );
}

/**
 * Asks Ceph for its listing and the nodes for their addresses, and stores the resulting list on each candidate.
 *
 * The order of the questions matters. A client in the listing that still exists is on a node which then
 * reports its address. And a node that is a member after both cannot have been fenced for its present outage
 * yet, so a later fencing ends everything that the list names for it.
 */
async function renewCephOwners(env: Env, disks: readonly RbdDisk[]): Promise<Attempt> {
  const listing = await listOsdsAndWatchers(env, disks);
  if (listing.kind === 'failed') return listing;

  const ssconf = readSsconf(env.files).value;
  if (ssconf === undefined) return failure('ssconf cannot be read');

  // A node that does not answer may share an address with another one.
  const online = ssconf.nodeList.filter((node) => !ssconf.offlineNodes.includes(node));
  const addresses = await askEachNode(env, ssconf, online, { kind: 'report-addresses' }, STRING_LIST_SCHEMA);
  if (addresses.kind === 'failed') return addresses;

  const cluster = await observeClusterForCli(env, ssconf.nodeList);
  if (cluster.answer.kind !== 'ok') return failure(cluster.answer.message);

  const members = findNodesWithState(cluster, 'member');
  const current = findCephOwners({ disks, listing: listing.value, addresses: addresses.value, members });

  // A node that has just died keeps its entry until Ceph has been told.
  const absent = readCephOwners(env).filter(
    ({ node }) => !members.has(node) && ssconf.nodeList.includes(node),
  );
  const owners = [...current, ...absent];
  const written = writeCephOwners(env, owners);

  const others = ssconf.masterCandidates.filter((node) => node !== ssconf.masterNode);
  const request = { kind: 'store-ceph-owners', owners };
  const stored = await askEachNode(env, ssconf, others, request, v.object({ isStored: v.literal(true) }));
  return stored.kind === 'failed' ? stored : written;
}

/** Sends a request to the check hook of these nodes, and fails unless all of them answer. */
async function askEachNode<Answer>(
  env: Env,
  { primaryIps }: Ssconf,
  nodes: readonly string[],
  request: object,
  schema: v.GenericSchema<unknown, Answer>,
): Promise<Result<ReadonlyMap<string, Answer>>> {
  const ask = async (node: string): Promise<readonly [string, Result<Answer>]> => {
    const noded = { env, address: primaryIps.get(node) ?? node, timeoutMs: HOOK_TIMEOUT_MS };
    return [node, await sendHookRequest(noded, NODE_CHECK_HOOK_NAME, request, schema)];
  };

  const answers = new Map<string, Answer>();
  for (const [node, answer] of await Promise.all(nodes.map(ask))) {
    if (answer.kind === 'failed') return failure(`${node}: ${answer.message}`);
    answers.set(node, answer.value);
  }
  return { kind: 'ok', value: answers };
}
