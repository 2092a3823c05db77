// Runs the hook before an opcode that may start a guest. In a doubt the hook asks the real gate.

import { uptimeMs } from '../../../src/env/process.ts';
import { type GateAnswer, runGate } from '../../../src/instances/gate.ts';
import type { SimHost } from '../world/world.ts';
import type { InstanceEntry } from './config.ts';
import { decideHook, type HookCall, MIGRATIONS_DIR } from './instance-hook.ts';
import { OpcodeError, type Operation } from './state.ts';

const [TIMEOUT_MS, POLL_MS] = [30_000, 100];

/** `target`: the node that gets the guest, where Ganeti runs the hook too. Throws OpcodeError if a hook refuses. */
export async function passGate(operation: Operation, entry: InstanceEntry, target?: string): Promise<void> {
  const { ganeti, task, op } = operation;
  const { host } = task.ganetiHost;
  const call = describeCall(host, op, entry, target);
  const decision = decideHook(call);
  const receiver = ganeti.world.host(target ?? entry.primary_node);
  const others = receiver?.on && receiver !== host ? [describeCall(receiver, op, entry, target)] : [];
  for (const answer of [decision, ...others.map(decideHook)])
    if (answer.kind === 'refuse') throw new OpcodeError('HooksAbort', `ganeti-ha: ${answer.because}`);
  if (decision.kind === 'no-gate') return;
  if (decision.kind === 'ask') {
    const answers: GateAnswer[] = [];
    ganeti.world.start(host, {
      vars: { GANETI_OP_CODE: op.OP_ID },
      timeoutMs: TIMEOUT_MS,
      run: async (env) => void answers.push(await runGate(env, entry.name)),
    });
    for (let ms = 0; ms < TIMEOUT_MS && answers.length === 0; ms += POLL_MS) await task.sleep(POLL_MS);
    if (answers[0]?.kind === 'refusal') throw new OpcodeError('HooksAbort', answers[0].text);
  }
  if (call.opcode === 'MIGRATE') host.disk.write(`${MIGRATIONS_DIR}/${entry.name}`, `${call.uptimeSeconds}`);
}

function describeCall(
  { disk }: SimHost,
  op: Operation['op'],
  entry: InstanceEntry,
  target: string | undefined,
): HookCall {
  return {
    opcode: op.OP_ID.replace('OP_INSTANCE_', ''),
    name: entry.name,
    primary: entry.primary_node,
    secondary: entry.secondary_node,
    target,
    isUp: entry.admin_state === 'up',
    op,
    uptimeSeconds: Math.floor((uptimeMs({ files: disk }) ?? 0) / 1_000),
    read: (path) => {
      const read = disk.read(path);
      return read.kind === 'text' ? read.text : undefined;
    },
  };
}
