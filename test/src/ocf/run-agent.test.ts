// Tests what every agent does with wrong calls and internal errors.

import assert from 'node:assert/strict';
import { chmodSync } from 'node:fs';
import { describe, it } from 'node:test';
import { parseStringPromise } from 'xml2js';
import type { Env } from '../../../src/env/env.ts';
import { type AgentDescription, formatMetadataXml } from '../../../src/ocf/metadata.ts';
import { degradedResult, NOT_RUNNING, SUCCESS } from '../../../src/ocf/result.ts';
import { type ActionHandler, type Agent, type AgentOutput, runAgent } from '../../../src/ocf/run-agent.ts';
import { advise } from '../../../src/problems/remedy.ts';
import { scopedMachine } from '../ganeti/on-machine.ts';

const machine = scopedMachine();
const logged: string[] = [];
const env: Env = { ...machine.env, log: (level, message) => logged.push(`${level}: ${message}`) };

function agentWith(handler: ActionHandler): Agent {
  const load = async (): Promise<ActionHandler> => handler;
  return {
    name: 'ganeti-node',
    metadata: async () => '<resource-agent/>',
    actions: { start: load, stop: load, monitor: load, 'validate-all': load },
    giveUp: async () => (world) => world.files.write('/run/given-up', ''),
  };
}

function run(handler: ActionHandler, args: readonly string[], vars: Env['vars'] = {}): Promise<AgentOutput> {
  return runAgent(agentWith(handler), { ...env, vars: { ...env.vars, ...vars } }, args);
}

for (const [result, code, stderr] of [
  [SUCCESS, 0, ''],
  [NOT_RUNNING, 7, ''],
  [
    degradedResult({ code: 'GNH204', text: 'No notify.', remedy: advise('Set it.') }),
    190,
    'ocf-exit-reason:GNH204 No notify. See: gnt-ha status\n',
  ],
] as const) {
  it(`a handler sets the exit code ${code} and its reason, and standard output stays empty`, async () => {
    assert.deepEqual(await run(async () => result, ['monitor']), { code, stdout: '', stderr });
  });
}

it('a handler that throws returns 1 with a reason, and the error is in the log', async () => {
  const answer = await run(() => Promise.reject(new RangeError('out of order')), ['monitor']);
  assert.equal(answer.code, 1);
  assert.match(answer.stderr, /^ocf-exit-reason:GNH011 .*out of order/);
  assert.ok(logged.some((line) => /GNH011 .*RangeError: out of order/.test(line)));
});

it('the reason of an internal error ends with its remedy, also for a clone instance', async () => {
  const vars = { OCF_RESOURCE_INSTANCE: 'ganeti-node:1' };
  const answer = await run(() => Promise.reject(new Error('x'.repeat(200))), ['monitor'], vars);
  assert.match(answer.stderr, /\.\.\. Please report this bug, with: gnt-ha report --bug FILE\n$/);
});

it('a stop that throws is repeated without simulations, then gives up the role and succeeds', async () => {
  machine.put('/etc/ganeti-ha/simulate.d/start-fails', '');
  for (const place of ['', '/ganeti-ha', '/ganeti-ha/simulate.d', '/ganeti-ha/simulate.d/start-fails']) {
    chmodSync(`${machine.root}/etc${place}`, 0o755);
  }
  const simulated: boolean[] = [];
  const handler: ActionHandler = async ({ simulations }) => {
    simulated.push(simulations.active('start-fails') !== undefined);
    throw new RangeError('in stop');
  };
  assert.deepEqual(await run(handler, ['stop']), { code: 0, stdout: '', stderr: '' });
  assert.deepEqual(simulated, [true, false]);
  assert.equal(machine.env.files.read('/run/given-up').kind, 'ok');
  assert.ok(logged.some((line) => /^error: GNH011 .*RangeError: in stop/.test(line)));
  machine.env.files.remove('/etc/ganeti-ha/simulate.d/start-fails');
});

it('a stop succeeds even if none of its modules can be loaded', async () => {
  const gone = (): Promise<never> => Promise.reject(new Error('no such module'));
  const agent = { ...agentWith(async () => SUCCESS), actions: { stop: gone }, giveUp: gone };
  assert.equal((await runAgent(agent, env, ['stop'])).code, 0);
});

it('an invalid parameter makes every action fail except stop', async () => {
  const wrong = { OCF_RESKEY_non_candidate: 'half' };
  const called: string[] = [];
  const handler: ActionHandler = async ({ call }) => {
    called.push(call.action);
    return SUCCESS;
  };
  for (const action of ['start', 'monitor', 'validate-all']) {
    assert.equal((await run(handler, [action], wrong)).code, 6);
  }
  assert.equal((await run(handler, ['stop'], wrong)).code, 0);
  assert.deepEqual(called, ['stop']);
});

it('without root a monitor fails, but validate-all and meta-data work', async () => {
  const nobody = { ...env, vars: {}, host: { ...env.host, uid: 65534 } };
  const agent = agentWith(async () => SUCCESS);
  const answer = (action: string): Promise<AgentOutput> => runAgent(agent, nobody, [action]);
  const monitor = await answer('monitor');
  assert.equal(monitor.code, 4);
  assert.match(monitor.stderr, /GNH003/);
  assert.equal((await answer('validate-all')).code, 0);
  assert.equal((await answer('meta-data')).stdout, '<resource-agent/>');
});

for (const action of ['usage', 'help', '--help', '-h']) {
  it(`${action} lists the actions and succeeds`, async () => {
    const answer = await run(async () => SUCCESS, [action]);
    assert.deepEqual(answer, {
      code: 0,
      stdout: 'usage: ganeti-node {start|stop|monitor|validate-all|meta-data|usage}\n',
      stderr: '',
    });
  });
}

it('an unknown action returns 3 with a reason', async () => {
  for (const args of [['promote'], [], ['toString']]) {
    const answer = await run(async () => SUCCESS, args);
    assert.deepEqual([answer.code, answer.stdout], [3, '']);
    assert.match(answer.stderr, /^ocf-exit-reason:GNH001 /);
  }
});

const AGENT: AgentDescription = {
  name: 'odd',
  shortdesc: 'a < b & "c"',
  longdesc: ['first > one', 'second'],
  parameters: [
    { name: 'p', shortdesc: 'P', longdesc: ['one line'], type: 'string', default: '"<&>"' },
    { name: 'q', shortdesc: 'Q', longdesc: ['one line'], type: 'integer' },
  ],
  actions: [
    { name: 'start', timeoutSeconds: 20 },
    { name: 'monitor', timeoutSeconds: 20, intervalSeconds: 10, depth: 0 },
  ],
  examples: { crmsh: '', pcs: '' },
};

describe('metadata XML', () => {
  const xml = formatMetadataXml(AGENT);

  it('has no encoding declaration, because crmsh 4.4.1 cannot parse one', () => {
    assert.match(xml, /^<\?xml version="1.0"\?>\n/);
  });

  it('has the OCF version, because pcs refuses the agent without it', () => {
    assert.match(xml, /<version>1\.1<\/version>/);
  });

  it('keeps every text, whatever characters it contains', async () => {
    const { 'resource-agent': agent } = await parseStringPromise(xml);
    assert.equal(agent.shortdesc[0]._, AGENT.shortdesc);
    assert.equal(agent.longdesc[0]._, '\nfirst > one\n\nsecond\n');
    const [first, second] = agent.parameters[0].parameter;
    assert.deepEqual(first.content[0].$, { type: 'string', default: '"<&>"' });
    assert.deepEqual(second.content[0].$, { type: 'integer' });
    assert.deepEqual(
      agent.actions[0].action.map((action: { $: object }) => action.$),
      [
        { name: 'start', timeout: '20s' },
        { name: 'monitor', timeout: '20s', interval: '10s', depth: '0' },
      ],
    );
  });
});
