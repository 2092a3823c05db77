// Runs the hook before an opcode that may start a guest. In a doubt the hook asks the real gate.

import { type GateAnswer, runGate } from '../../../src/instances/gate.ts';
import type { SimHost } from '../world/world.ts';
import type { InstanceEntry } from './config.ts';
import {
  decideHook,
  type HookCall,
  hasMasterRole,
  MIGRATIONS_DIR,
  toVariables,
  uptimeSeconds,
} from './instance-hook.ts';
import { OpcodeError, type Operation } from './state.ts';

const TIMEOUT_MS = 30_000;
const POLL_MS = 100;

/** `target`: the node that gets the guest, where Ganeti runs the hook too. Throws OpcodeError if a hook refuses. */
export async function passGate(operation: Operation, entry: InstanceEntry, target?: string): Promise<void> {
  const { ganeti, task, op } = operation;
  const { name, primary_node: primary, secondary_node: secondary } = entry;
  const call = { op, name, primary, secondary, target, isUp: entry.admin_state === 'up' };
  const { host } = task.ganetiHost;
  const receiver = ganeti.world.host(target ?? primary);
  if (receiver?.on && receiver !== host) await runHook(operation, receiver, call);
  await runHook(operation, host, call);
  if (op.OP_ID === 'OP_INSTANCE_MIGRATE' && hasMasterRole(host.disk)) {
    host.disk.write(`${MIGRATIONS_DIR}/${name}`, `${uptimeSeconds(host.disk)}`);
  }
}

async function runHook({ ganeti, task }: Operation, host: SimHost, call: HookCall): Promise<void> {
  const decision = decideHook(host.disk, call);
  if (decision === 'pass') return;
  const answers: GateAnswer[] = [];
  ganeti.world.start(host, {
    vars: toVariables(call),
    timeoutMs: TIMEOUT_MS,
    run: async (env) => void answers.push(await runGate(env, call.name, decision === 'ask-in-doubt')),
  });
  for (let ms = 0; ms < TIMEOUT_MS && answers.length === 0; ms += POLL_MS) await task.sleep(POLL_MS);
  if (answers[0]?.kind === 'refusal') throw new OpcodeError('HooksAbort', answers[0].text);
}
