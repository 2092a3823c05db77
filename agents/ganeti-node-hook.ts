// The entry point of the `maintd-*` hooks, through which the master queries and instructs each node.

import project from '../package.json' with { type: 'json' };
import { createRealEnv } from '../src/env/real.ts';
import { toAsciiJson } from '../src/ganeti/json.ts';
import { diagnoseNode, repairNode } from '../src/incidents/node-hook.ts';
import { handleGuestsHookRequest } from '../src/instances/node-hook.ts';

/** Runs the task that the first argument names, and prints the answer that noded returns to the master. */
export async function main([task = '']: readonly string[]): Promise<void> {
  // noded adds standard error to the answer, so nothing may be logged there.
  const env = createRealEnv(process.env, () => {});

  switch (task) {
    case 'diagnose':
      return printJson(await diagnoseNode(env));
    case 'repair':
      return printJson(await repairNode(env));
    case 'guests':
      return printAnswer(await handleGuestsHookRequest(env));
    case 'check': {
      const { reportFailoverReadiness } = await import('../src/check/node-hook.ts');
      const { compareConfigFileWithCluster } = await import('../src/setup/settings-in-force.ts');
      const program = { version: project.version, compareConfigFileWithCluster };
      return printAnswer(await reportFailoverReadiness(env, program));
    }
    case 'logbook': {
      const { handleLogbookSyncRequest } = await import('../src/report/logbook.ts');
      return printJson(handleLogbookSyncRequest(env));
    }
    case 'shun': {
      const { answerShunListExchange } = await import('../src/shunning/lists.ts');
      const answer = await answerShunListExchange(env);
      return answer.kind === 'ok' ? printJson(answer.value) : fail(answer.message);
    }
    default:
      process.stderr.write(
        'usage: ganeti-ha ganeti-node-hook {diagnose|repair|guests|check|logbook|shun}; nothing was done\n',
      );
      process.exitCode = 64;
  }
}

/** Prints the answer to the master's request. An undefined answer fails the hook as an unknown request. */
function printAnswer(answer: object | undefined): void {
  if (answer === undefined) {
    fail(`ganeti-ha ${project.version} does not know this request; nothing was done`);
  } else {
    printJson(answer);
  }
}

function printJson(value: unknown): void {
  process.stdout.write(`${toAsciiJson(value)}\n`);
}

/** Fails the hook with a reason, which the master shows. */
function fail(reason: string): void {
  process.stdout.write(`${reason}\n`);
  process.exitCode = 1;
}
