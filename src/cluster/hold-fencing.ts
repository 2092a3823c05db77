// Holds back one attempt of Pacemaker to fence a node: during a pause, and while the node may still return.

import type { Env } from '../env/env.ts';
import { mapNames, pacemakerNameOf } from '../ganeti/names.ts';
import { callNoded, isFromNoded, NODED_PORT } from '../ganeti/noded.ts';
import { readSsconf, type Ssconf } from '../ganeti/ssconf.ts';
import { queryPlacement, readProperties } from '../pacemaker/cib.ts';
import { queryClusterState } from '../pacemaker/crm-mon.ts';
import {
  ATTEMPT_MS,
  formatHold,
  HOLD_TEXTS,
  type Hold,
  type HoldReason,
  holdProperty,
  isHeldNow,
  parseHold,
} from '../pacemaker/holds.ts';
import { ringSequence } from '../pacemaker/membership.ts';
import { setProperty } from '../permissions/records.ts';
import { assessSituation, type SituationFacts } from '../permissions/rules/situation.ts';
import { isAllowed } from '../permissions/rules/table.ts';
import { readOverrides, toOverrides } from '../permissions/stored-overrides.ts';
import { decideHold, findHoldReason, findWaitedMs, isMissingSinceRestart } from './rules/hold.ts';
import type { ClusterNode } from './rules/node.ts';
import { returnWaitMs } from './rules/pass-settings.ts';

const TIMEOUT_MS = 4_000;

const POLL_MS = 1_000;

/** Each recovery of a silent node is later by one of these. A node that has answered before gets a longer timeout. */
const ANSWER_MS = { connect: 200, first: 700, again: 2_000 } as const;

/** `fence`: the real device is next. `node`: Pacemaker's name. If nothing can be found out, the node is fenced. */
export async function holdFencing(env: Env, node: string): Promise<'fence' | 'refuse'> {
  const endMs = env.clock.monotonic() + ATTEMPT_MS;
  let isHolding = false;
  do {
    const look = await lookAtFencing(env, node);
    if (look === undefined) return isHolding ? 'refuse' : 'fence';
    const { decision, before, next } = look;
    const record = async (state: Hold['state'], text: string): Promise<boolean> => {
      if (state !== before?.state || next.reason !== before.reason) {
        env.log('info', `the fencing of ${node} ${text}`);
      }
      const value = formatHold({ ...next, state });
      return (await setProperty(env, holdProperty(node), value, TIMEOUT_MS)).kind === 'done';
    };
    if (decision.kind === 'returned') await record('returned', 'ends, because the node is back');
    if (decision.kind === 'fence' && before?.state === 'held') await record('over', 'goes on');
    if (decision.kind !== 'hold') return decision.kind === 'fence' ? 'fence' : 'refuse';
    if (!isHolding || next.reason !== before?.reason) {
      // Without the record the wait would have no end. A pause has its own end.
      const isRecorded = await record('held', `is held back ${HOLD_TEXTS[next.reason]}`);
      if (!isRecorded && next.reason !== 'pause') return 'fence';
    }
    isHolding = true;
    await env.clock.sleep(POLL_MS);
  } while (env.clock.monotonic() < endMs);
  return 'refuse';
}

/** Undefined if Pacemaker does not answer. `before` is undefined if there is no record of this absence. */
async function lookAtFencing(env: Env, node: string) {
  const [answer, read, placement] = await Promise.all([
    queryClusterState(env, TIMEOUT_MS),
    readProperties(env, TIMEOUT_MS),
    queryPlacement(env, TIMEOUT_MS),
  ]);
  if (answer.kind !== 'ok' || !answer.state.fenceHistoryKnown || read.kind !== 'ok') return undefined;
  const { state } = answer;
  const nowMs = env.clock.now();
  const ring = ringSequence(env) ?? 0;
  const { ssconf } = readSsconf(env.files);
  const stored = parseHold(read.value[holdProperty(node)]);
  const waitedMs = findWaitedMs(stored, ring, nowMs);
  const before = waitedMs === undefined ? undefined : stored;
  const { nodeList = [], clusterTags = [], primaryIps = [] } = ssconf ?? {};
  const names = mapNames(state.nodes, nodeList);
  const address = [...primaryIps].find(([name]) => pacemakerNameOf(names, name) === node)?.[1];
  const isAnswering = await askIfAnswering(env, address, before);
  const overrides = toOverrides(read.value);
  const decision = decideHold({
    node,
    state,
    isPaused: isFencingPaused(env, { clusterTags, overrides, nowMs }),
    isAnswering,
    isAfterRestart: before?.reason === 'restart' || isMissingSinceRestart(node, state, placement),
    isHeld: isHeldNow(before, nowMs),
    hasTimeLeft: (waitedMs ?? 0) < returnWaitMs(clusterTags),
  });
  const failures = state.fenceEvents.filter(({ target, status }) => target === node && status === 'failed');
  const failedMs = Math.max(0, ...failures.map(({ completedMs = 0 }) => completedMs));
  const reason = decision.kind === 'hold' ? decision.reason : (before?.reason ?? 'answers');
  return { decision, before, next: { reason, writtenMs: nowMs, waitedMs: waitedMs ?? 0, ring, failedMs } };
}

/** When a fencing would go on, in milliseconds since the epoch, and why not at once. */
interface FencingPrediction {
  readonly atMs: number;
  readonly heldFor?: HoldReason;
}

/**
 * What `holdFencing` would do with a lost node if the cluster were armed. `noticedMs`: when the node left. Null if it
 * has been missing since the agents started.
 */
export async function predictHold(
  env: Env,
  { clusterTags, primaryIps }: Ssconf,
  { node, pacemaker }: ClusterNode,
  noticedMs: number | null,
): Promise<FencingPrediction> {
  const nowMs = env.clock.now();
  const overrides = await readOverrides(env);
  const waitMs = returnWaitMs(clusterTags);
  const heldFor = findHoldReason({
    isPaused: isFencingPaused(env, { clusterTags, overrides, nowMs }),
    canWait: waitMs > 0 && pacemaker?.type === 'member',
    isAfterRestart: noticedMs === null,
    isAnswering: await askIfAnswering(env, primaryIps.get(node)),
  });
  const sinceMs = noticedMs ?? nowMs;
  if (heldFor === undefined) return { atMs: sinceMs };
  const pauseEnds = overrides.kind === 'known' ? overrides.pauses.map(({ untilMs = 0 }) => untilMs) : [];
  return { atMs: heldFor === 'pause' ? Math.max(...pauseEnds) : sinceMs + waitMs, heldFor };
}

/** Whether noded answers with the cluster's certificate. `before`: the record of an earlier attempt. */
async function askIfAnswering(env: Env, address: string | undefined, before?: Hold): Promise<boolean> {
  if (address === undefined) return false;
  const hasAnswered = before?.state === 'held' && before.reason === 'answers';
  if (!hasAnswered && (await env.net.probeTcp(address, NODED_PORT, ANSWER_MS.connect)).kind !== 'ok') {
    return false;
  }
  return isFromNoded(
    await callNoded({ env, address, timeoutMs: ANSWER_MS[hasAnswered ? 'again' : 'first'] }, 'version'),
  );
}

function isFencingPaused(
  { clock }: Env,
  facts: Pick<SituationFacts, 'clusterTags' | 'overrides' | 'nowMs'>,
): boolean {
  return !isAllowed(assessSituation('automatic', { ...facts, observedMs: clock.monotonic() }), 'fence-lost');
}
