// Waits for a node that is still booting.

import { observeClusterForCli } from '../cluster/observe.ts';
import { isFullyJoinedMember } from '../cluster/rules/members.ts';
import { findNode } from '../cluster/rules/node.ts';
import type { CommandIo, Env } from '../env/env.ts';
import { pingConfd } from '../ganeti/confd.ts';
import { askClockOffset } from '../ganeti/noded.ts';
import type { Ssconf } from '../ganeti/ssconf.ts';
import { EXIT_SSH_FAILED, runOnNode, type SshTargets } from '../ganeti/ssh.ts';

/** The longest wait for a booting node. Ganeti's init script alone may take five minutes on an old master. */
const MAX_BOOT_MS = 10 * 60_000;

/**
 * How long to wait for a node without evidence from its systemd that it is booting. There are two such gaps:
 * - before sshd starts
 * - after the boot, until Pacemaker has joined the cluster
 */
const MARGIN_MS = 30_000;

const POLL_MS = 2_000;

const SSH_TIMEOUT_MS = 15_000;

/** How far a node has booted. On a `joining` node Corosync runs, but Pacemaker has not finished joining. */
export type BootState = 'ready' | 'joining' | 'not-ready';

/** Asks Pacemaker and the node's daemons how far the node has booted. */
export async function observeBootState(env: Env, ssconf: Ssconf, node: string): Promise<BootState> {
  const address = ssconf.primaryIps.get(node);
  if (address === undefined) return 'not-ready';

  const [cluster, clock, confd] = await Promise.all([
    observeClusterForCli(env, ssconf.nodeList),
    askClockOffset({ env, address }),
    pingConfd(env, address),
  ]);

  const state = findNode(cluster, node);
  if (state.state !== 'member') return 'not-ready';
  if (!isFullyJoinedMember(state)) return 'joining';
  return clock.kind !== 'failed' && confd.kind === 'answered' ? 'ready' : 'not-ready';
}

/** The environment and the terminal output of a `gnt-ha` command that waits for a node to boot. */
interface BootWatcher {
  readonly env: Env;
  readonly io: Pick<CommandIo, 'print'>;
}

/**
 * Waits while the node is booting, so that later checks do not mistake it for a broken one.
 *
 * @returns Whether there was any wait.
 */
export async function waitForBootingNode(
  watcher: BootWatcher,
  ssconf: Ssconf,
  node: string,
): Promise<boolean> {
  const observe = (): Promise<BootState> => observeBootState(watcher.env, ssconf, node);
  return await pollBootingNodeUntilReady(watcher, { ssconf, node, first: await observe() }, observe);
}

interface BootingNode {
  readonly ssconf: SshTargets;
  readonly node: string;
  /** The boot state that the caller has just observed. */
  readonly first: BootState;
}

/**
 * Waits for a booting node until `check` returns `ready`.
 *
 * Gives up at once if the node finished booting long ago, and after half a minute if it is unreachable.
 *
 * @returns Whether there was any wait.
 */
export async function pollBootingNodeUntilReady(
  { env, io }: BootWatcher,
  { ssconf, node, first }: BootingNode,
  check: () => Promise<BootState>,
): Promise<boolean> {
  const { clock } = env;
  const endMs = clock.monotonic() + MAX_BOOT_MS;
  let untilMs: number | undefined;
  let printed = '';

  let state = first;
  while (state !== 'ready') {
    // Extend the deadline whenever systemd says that the node is still booting. For a node that is
    // unreachable or only joining Pacemaker, set the deadline just once.
    const system = await askSystemd(env, ssconf, node);
    if (system === 'starting') {
      untilMs = clock.monotonic() + MARGIN_MS;
    } else if (system === 'silent' || state === 'joining') {
      untilMs ??= clock.monotonic() + MARGIN_MS;
    }
    if (untilMs === undefined || clock.monotonic() >= Math.min(untilMs, endMs)) break;

    const text = system === 'silent' ? 'does not answer; it may still be booting' : 'is still booting';
    if (text !== printed) io.print(`waiting: ${node} ${text}\n`);
    printed = text;

    await clock.sleep(POLL_MS);
    state = await check();
  }
  return printed !== '';
}

/** Asks systemd on the node over SSH whether the system is still starting. */
async function askSystemd(
  env: Env,
  ssconf: SshTargets,
  node: string,
): Promise<'starting' | 'silent' | 'other'> {
  const words = ['systemctl', 'is-system-running'];
  const outcome = await runOnNode(env, ssconf, { node, words, timeoutMs: SSH_TIMEOUT_MS });

  if (outcome.kind === 'timed-out') return 'silent';
  if (outcome.kind !== 'exited') return 'other';
  if (outcome.code === EXIT_SSH_FAILED) return 'silent';
  return /^(initializing|starting)$/m.test(outcome.stdout) ? 'starting' : 'other';
}
