// Waits for a node that still boots.

import { observeForCommand } from '../cluster/observe.ts';
import { isFullMember } from '../cluster/rules/members.ts';
import { findNode } from '../cluster/rules/node.ts';
import type { CommandIo, Env } from '../env/env.ts';
import { pingConfd } from '../ganeti/confd.ts';
import { askClock } from '../ganeti/noded.ts';
import type { Ssconf } from '../ganeti/ssconf.ts';
import { runOnNode, SSH_FAILED, type SshTargets } from '../ganeti/ssh.ts';

/** Ganeti's init script alone may take five minutes on an old master. */
const MAX_BOOT_MS = 10 * 60_000;

/** Before sshd has started, and until Pacemaker has joined, systemd cannot say that the node boots. */
const MARGIN_MS = 30_000;

const POLL_MS = 2_000;

const SSH_TIMEOUT_MS = 15_000;

/** `joining`: Corosync runs there, and Pacemaker has not finished joining. */
export type BootState = 'ready' | 'joining' | 'not-ready';

async function observeBootState(env: Env, ssconf: Ssconf, node: string): Promise<BootState> {
  const address = ssconf.primaryIps.get(node);
  if (address === undefined) return 'not-ready';
  const [cluster, clock, confd] = await Promise.all([
    observeForCommand(env, ssconf.nodeList),
    askClock({ env, address }),
    pingConfd(env, address),
  ]);
  const state = findNode(cluster, node);
  if (state.state !== 'member') return 'not-ready';
  if (!isFullMember(state)) return 'joining';
  return clock.kind !== 'failed' && confd.kind === 'answered' ? 'ready' : 'not-ready';
}

/** Who waits, and prints that. */
interface BootWatcher {
  readonly env: Env;
  readonly io: Pick<CommandIo, 'print'>;
}

/**
 * The checks would take a node that still boots for a broken one, and give wrong advice. Returns whether it has waited.
 */
export async function awaitNode(watcher: BootWatcher, ssconf: Ssconf, node: string): Promise<boolean> {
  const observe = (): Promise<BootState> => observeBootState(watcher.env, ssconf, node);
  return await awaitBoot(watcher, { ssconf, node, first: await observe() }, observe);
}

interface BootingNode {
  readonly ssconf: SshTargets;
  readonly node: string;
  /** What the caller has just seen. */
  readonly first: BootState;
}

/**
 * Returns when `check` finds the node ready, or when nothing says any more that it boots. So a node that has been up
 * for long is not waited for, and one that is off only for half a minute. Prints that it waits, and returns whether it did.
 */
export async function awaitBoot(
  { env, io }: BootWatcher,
  { ssconf, node, first }: BootingNode,
  check: () => Promise<BootState>,
): Promise<boolean> {
  const { clock } = env;
  const endMs = clock.monotonic() + MAX_BOOT_MS;
  let untilMs: number | undefined;
  let told = '';
  for (let readiness = first; readiness !== 'ready'; readiness = await check()) {
    const system = await askSystem(env, ssconf, node);
    if (system === 'starting') {
      untilMs = clock.monotonic() + MARGIN_MS;
    } else if (system === 'silent' || readiness === 'joining') {
      untilMs ??= clock.monotonic() + MARGIN_MS;
    }
    if (untilMs === undefined || clock.monotonic() >= Math.min(untilMs, endMs)) break;
    const text = system === 'silent' ? 'does not answer; it may still be booting' : 'is still booting';
    if (text !== told) io.print(`waiting: ${node} ${text}\n`);
    told = text;
    await clock.sleep(POLL_MS);
  }
  return told !== '';
}

async function askSystem(
  env: Env,
  ssconf: SshTargets,
  node: string,
): Promise<'starting' | 'silent' | 'other'> {
  const words = ['systemctl', 'is-system-running'];
  const outcome = await runOnNode(env, ssconf, { node, words, timeoutMs: SSH_TIMEOUT_MS });
  if (outcome.kind === 'timed-out' || (outcome.kind === 'exited' && outcome.code === SSH_FAILED)) {
    return 'silent';
  }
  return outcome.kind === 'exited' && /^(initializing|starting)$/m.test(outcome.stdout)
    ? 'starting'
    : 'other';
}
