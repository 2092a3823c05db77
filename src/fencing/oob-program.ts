// Calls Ganeti's out-of-band program, and keeps it from connecting to the nodes themselves.

import * as v from 'valibot';
import { type Attempt, DONE, type Failure, failure, type Result } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { parseJson } from '../ganeti/json.ts';

/**
 * The program runs with this group, so that the kernel can tell its packets from all others. No package and no
 * administrator uses this number: Debian's own groups end at 65535, and those of containers begin at 524288.
 */
const GROUP = 181_100;

/** Whether fence_ganeti has started this process, also through a script. */
export function isCalledForFencing({ files }: Pick<Env, 'files'>): boolean {
  const status = files.read('/proc/self/status');
  return status.kind === 'text' && new RegExp(`^Gid:\\s+${GROUP}\\s`, 'm').test(status.text);
}

/** The rest of a message that begins with the name of the shunning program. */
export const SHUNNING_IS_NO_FENCING =
  'is no fencing: a shunned node runs on, and its instances can still write to shared storage.';

/** Belongs to fence_ganeti alone. */
export const OOB_TABLE = 'inet ganeti_ha_oob';

const NFT_TIMEOUT_MS = 5_000;

/** No single call may use all of the time, because the next one may work. */
const CALL_TIMEOUT_MS = 20_000;

/** As for noded, which runs the program for `gnt-node power`. */
const PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';

/**
 * Rejects the program's connections and pings to these addresses. A program that asks the node itself then never
 * works, and not only when the node is dead. Nothing else on this host is affected. The rule stays, and all calls use
 * the same one: nobody needs to remove it, also if Pacemaker kills this process.
 */
export async function rejectNodes(env: Env, addresses: readonly string[]): Promise<Attempt> {
  const rules = (['ip', 'ip6'] as const).flatMap((family) => {
    const own = addresses.filter((address) => address.includes(':') === (family === 'ip6'));
    // UDP is not rejected: some BMCs use the address of their node, and IPMI uses UDP.
    const protocols = family === 'ip' ? 'tcp, icmp' : 'tcp, icmpv6';
    return own.length === 0
      ? []
      : [
          `    meta skgid ${GROUP} ${family} daddr { ${own.join(', ')} } meta l4proto { ${protocols} } reject\n`,
        ];
  });
  const input = `add table ${OOB_TABLE}
delete table ${OOB_TABLE}
table ${OOB_TABLE} {
  chain output {
    type filter hook output priority filter; policy accept;
${rules.join('')}  }
}
`;
  const outcome = await env.run({ program: 'nft', args: ['-f', '-'], input, timeoutMs: NFT_TIMEOUT_MS });
  if (outcome.kind === 'exited' && outcome.code === 0) return DONE;
  if (outcome.kind === 'not-found') return failure('nft is not installed. Run: apt-get install nftables');
  return failure(`nft failed: ${'stderr' in outcome ? firstLine(outcome.stderr) : outcome.message}`);
}

interface OobCall {
  readonly program: string;
  /** A name in Ganeti. */
  readonly node: string;
  readonly timeoutMs: number;
  /** True: the program may also connect to the nodes. Only to find out why it fails. */
  readonly unrestricted?: boolean;
}

/** Calls the program as Ganeti does (doc/design-oob.rst there). */
export async function callOob(
  env: Env,
  command: 'power-on' | 'power-off' | 'power-status',
  { program, node, timeoutMs, unrestricted = false }: OobCall,
): Promise<Result<string>> {
  const group = unrestricted ? 0 : GROUP;
  const outcome = await env.run({
    program: 'setpriv',
    args: ['--regid', String(group), '--keep-groups', program, command, node],
    timeoutMs: Math.max(1, Math.min(timeoutMs, CALL_TIMEOUT_MS)),
    env: { PATH },
  });
  const called = `${program} ${command} ${node}`;
  const fail = (why: string): Failure => failure(`"${called}" ${why}`);
  switch (outcome.kind) {
    case 'exited':
      if (outcome.code === 0) return { kind: 'ok', value: outcome.stdout };
      return fail(`ended with code ${outcome.code}: ${firstLine(outcome.stderr) || 'no message'}`);
    case 'timed-out':
      return fail(`did not end within ${Math.round(outcome.durationMs / 1000)} s`);
    case 'killed':
      return fail(`was killed by ${outcome.signal}`);
    case 'not-found':
      return fail('was not started: setpriv is missing');
    case 'not-started':
      return fail(`was not started: ${outcome.message}`);
  }
}

type Power = { readonly power: 'on' | 'off' } | { readonly power: 'unknown'; readonly message: string };

const POWER_STATUS = v.object({ powered: v.boolean(), shunning: v.optional(v.boolean()) });

export async function askPower(env: Env, call: OobCall): Promise<Power> {
  const answer = await callOob(env, 'power-status', call);
  if (answer.kind === 'failed') return { power: 'unknown', message: answer.message };
  const read = v.safeParse(POWER_STATUS, parseJson(answer.value));
  if (read.success && read.output.shunning === true) {
    return { power: 'unknown', message: `${call.program} ${SHUNNING_IS_NO_FENCING}` };
  }
  if (read.success) return { power: read.output.powered ? 'on' : 'off' };
  const message = `"${call.program} power-status ${call.node}" must print {"powered": true} or {"powered": false}`;
  return { power: 'unknown', message };
}

function firstLine(text: string): string {
  return (text.trim().split('\n')[0] ?? '').slice(0, 200);
}
