// What packaging/instance-hook does before an opcode that may start a guest. In a doubt it runs the real gate.

import { GATE_FILE, MAINTD_PID_FILE, MASTER_STARTED, MASTER_STARTING } from '../../../src/env/paths.ts';
import { uptimeMs } from '../../../src/env/process.ts';
import { type GateAnswer, runGate } from '../../../src/instances/gate.ts';
import { findNode, type InstanceEntry } from './config.ts';
import { OpcodeError, type Operation } from './state.ts';

const MIGRATIONS_DIR = '/run/ganeti-ha/migrations';

const [TIMEOUT_MS, POLL_MS] = [30_000, 100];

/** Throws OpcodeError if the gate refuses. */
export async function passGate(operation: Operation, entry: InstanceEntry): Promise<void> {
  const { ganeti, task, op } = operation;
  const { host } = task.ganetiHost;
  if ([MASTER_STARTED, MASTER_STARTING].every((file) => host.disk.stat(file).kind !== 'file')) return;
  const nowSeconds = Math.floor((uptimeMs({ files: host.disk }) ?? 0) / 1_000);
  if (!isBeyondDoubt(operation, entry, nowSeconds)) {
    const answers: GateAnswer[] = [];
    ganeti.world.start(host, {
      vars: { GANETI_OP_CODE: op.OP_ID },
      timeoutMs: TIMEOUT_MS,
      run: async (env) => void answers.push(await runGate(env, entry.name)),
    });
    for (let ms = 0; ms < TIMEOUT_MS && answers.length === 0; ms += POLL_MS) await task.sleep(POLL_MS);
    if (answers[0]?.kind === 'refusal') throw new OpcodeError('HooksAbort', answers[0].text);
  }
  if (op.OP_ID === 'OP_INSTANCE_MIGRATE') host.disk.write(`${MIGRATIONS_DIR}/${entry.name}`, `${nowSeconds}`);
}

function isBeyondDoubt({ task, op, config }: Operation, entry: InstanceEntry, nowSeconds: number): boolean {
  const readLines = (file: string): readonly string[] => {
    const read = task.ganetiHost.host.disk.read(file);
    return read.kind === 'text' ? read.text.split('\n') : [];
  };
  const [head = '', ...lines] = readLines(GATE_FILE);
  const [pid, start, seen] = head.split(' ');
  const [migrated = '-1'] = readLines(`${MIGRATIONS_DIR}/${entry.name}`);
  const isCurrent = Number(seen) > Math.max(nowSeconds - 360, Number(migrated));
  if (readLines(MAINTD_PID_FILE)[0] !== `${pid} ${start}` || !isCurrent) return false;
  if (lines.includes(`doubt ${entry.name}`)) return false;
  if (lines.includes(`dead ${entry.primary_node}`)) return true;
  // A mirror may have broken since that pass.
  if (op.OP_ID === 'OP_INSTANCE_FAILOVER' && entry.secondary_node !== undefined) return false;
  return !(findNode(config(), entry.primary_node)?.offline || op.ignore_consistency || op.pnode);
}
