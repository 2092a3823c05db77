// Where the hooks start that diagnose a node, repair it, report its guests and its readiness, and shun nodes.

import project from '../package.json' with { type: 'json' };
import { realEnv } from '../src/env/real.ts';
import { asciiJson } from '../src/ganeti/json.ts';
import { answerWithReports } from '../src/incidents/kept-reports.ts';
import { diagnoseNode, repairNode } from '../src/incidents/node-hook.ts';
import { answerGuestsRequest } from '../src/instances/node-hook.ts';

/** Answers the maintenance daemon of the master, which calls this program through noded on each node. */
export async function main([task = '']: readonly string[]): Promise<void> {
  // noded adds standard error to the answer, so nothing may be logged there.
  const env = realEnv(process.env, () => {});
  switch (task) {
    case 'diagnose':
      process.stdout.write(`${asciiJson(await diagnoseNode(env))}\n`);
      return;
    case 'repair':
      process.stdout.write(`${asciiJson(await repairNode(env))}\n`);
      return;
    case 'reports':
      process.stdout.write(`${asciiJson(answerWithReports(env))}\n`);
      return;
    case 'guests':
      return printAnswer(await answerGuestsRequest(env));
    case 'check': {
      const { answerCheckRequest } = await import('../src/check/node-hook.ts');
      return printAnswer(await answerCheckRequest(env, project.version));
    }
    case 'logbook': {
      const { answerWithLogbook } = await import('../src/report/logbook.ts');
      process.stdout.write(`${asciiJson(answerWithLogbook(env))}\n`);
      return;
    }
    case 'shun': {
      const { answerExchange } = await import('../src/shunning/lists.ts');
      const answer = await answerExchange(env);
      process.stdout.write(`${answer.kind === 'ok' ? asciiJson(answer.value) : answer.message}\n`);
      process.exitCode = answer.kind === 'ok' ? 0 : 1;
      return;
    }
    default:
      process.stderr.write(
        'usage: ganeti-ha ganeti-node-hook {diagnose|repair|reports|guests|check|logbook|shun}; nothing was done\n',
      );
      process.exitCode = 64;
  }
}

/** Without an answer the hook fails, and the master shows the reason. */
function printAnswer(answer: object | undefined): void {
  const unknown = `ganeti-ha ${project.version} does not know this request; nothing was done`;
  process.stdout.write(`${answer === undefined ? unknown : asciiJson(answer)}\n`);
  process.exitCode = answer === undefined ? 1 : 0;
}
