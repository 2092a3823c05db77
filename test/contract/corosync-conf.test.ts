// Lets the real Corosync judge a corosync.conf as administrators edit it, before setup would distribute it.

import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { after, describe, it } from 'node:test';
import type { Command, CommandOutcome, Env } from '../../src/env/env.ts';
import { COROSYNC_TRIAL_FILE } from '../../src/env/paths.ts';
import { COROSYNC_CONF_FILE } from '../../src/pacemaker/corosync-conf.ts';
import { testEditedCorosyncConf, testPlannedCorosyncConf } from '../../src/setup/corosync-test.ts';
import { planCorosyncConf } from '../../src/setup/rules/corosync.ts';
import { planClusterMembership } from '../../src/setup/rules/plan.ts';
import { runInLayer } from '../lab/layer/in-layer.ts';
import { makeMachine } from '../src/ganeti/machine.ts';
import { facts } from '../src/setup/rules/hosts.ts';
import { needsRoot } from './needs-root.ts';

const CLEAN = planCorosyncConf(facts({ h1: {}, h2: {}, h3: {} }));

const addToTotem = (line: string): string => CLEAN.replace('version: 2', `$&\n  ${line}`);

describe("the master's corosync.conf", { skip: needsRoot }, () => {
  const machine = makeMachine();
  after(() => machine.close());

  /** Runs the program with a key, and with this host in the place of h1. */
  async function run({ program, args }: Command): Promise<CommandOutcome> {
    const script = `mkdir -p /run/ganeti-ha; sed "s/name: h1/name: $(uname -n)/" >${COROSYNC_TRIAL_FILE}
      head -c 256 /dev/urandom >/etc/corosync/authkey; exec "$@"`;
    const options = { input: machine.read(COROSYNC_TRIAL_FILE) ?? '', agents: false, check: false };
    const { code, stdout, stderr } = await runInLayer(['sh', '-c', script, 'sh', program, ...args], options);
    return { kind: 'exited', code, stdout, stderr, durationMs: 1 };
  }

  /** Returns the refusal, or else the text that the other nodes get. */
  async function setUp(content: string | Buffer): Promise<string> {
    const env: Env = { ...machine.env, run };
    machine.put(COROSYNC_CONF_FILE, '');
    writeFileSync(machine.root + COROSYNC_CONF_FILE, content);
    const report = (corosyncConf: string) => ({ corosyncConf, members: ['h1', 'h2', 'h3'], resources: 5 });
    const observed = facts({ h1: report(content.toString()), h2: report(CLEAN), h3: report(CLEAN) });

    const edited = await testEditedCorosyncConf(env, observed);
    if (edited.kind === 'failed') return edited.message;
    const plan = planClusterMembership(observed);
    if (plan.kind === 'refused') return plan.text;
    const planned = await testPlannedCorosyncConf(env, observed, plan.steps);
    return planned.kind === 'failed' ? planned.message : planCorosyncConf(observed);
  }

  for (const [title, content, wanted] of [
    ['CRLF', CLEAN.replaceAll('\n', '\r\n'), CLEAN],
    ['tabs', CLEAN.replaceAll('  ', '\t'), CLEAN],
    ['an empty first line', `\n${CLEAN}`, CLEAN],
    ['a comment in the first line', `# Ticket 7\n${CLEAN}`, `# Ticket 7\n${CLEAN}`],
    ['no blank after a colon', addToTotem('token:5000'), addToTotem('token: 5000')],
  ] as const) {
    it(`is distributed with ${title}`, async () => assert.equal(await setUp(content), wanted));
  }

  for (const [title, content, message] of [
    ['a comment after a number', addToTotem('token: 5000 # slow switch'), /says: line 4: .*totem.token/],
    ['a comment after a name', CLEAN.replace('gnt\n', 'gnt # rack 4\n'), /comment after totem.cluster_name/],
    ['a comment after a brace', CLEAN.replace('\n}\n', '\n} # totem\n'), /says: line 9: /],
    ['an equals sign', addToTotem('token = 5000'), /says: line 4: /],
    ['a unit', addToTotem('token: 5s'), /says: line 4: /],
    ['a timeout that is too short', addToTotem('join: 1'), /says: .*timeout parameter/],
    ['a missing brace', CLEAN.replace('}\nnodelist', 'nodelist'), /says: .*Missing closing brace/],
    ['a misplaced brace', `${CLEAN.replace('}\nquorum', 'quorum')}}\n`, /no quorum|says: /],
    ['an end before the quorum', CLEAN.slice(0, CLEAN.indexOf('quorum {')), /would have no quorum/],
    ['one id twice', CLEAN.replace('nodeid: 3', 'nodeid: 2'), /says: .*[Nn]odeid/],
    [
      'a section that only Corosync understands',
      CLEAN.replace('logging {', 'logging: {'),
      /With the changes/,
    ],
    ['a byte order mark', `\ufeff${CLEAN}`, /says: line 1: /],
    ['CR line ends', CLEAN.replaceAll('\n', '\r'), /cannot be used/],
    ['Latin-1', Buffer.from(`${CLEAN}# Jörg\n`, 'latin1'), /is not UTF-8 text/],
    ['UTF-16', Buffer.from(CLEAN, 'utf16le'), /is not UTF-8 text/],
    ['more bytes than the limit', CLEAN + '#\n'.repeat(140_000), /is larger than/],
    ['0 bytes', '', /is missing, or lacks the line .* Restore it from h2/],
  ] as const) {
    it(`is refused with ${title}`, async () => assert.match(await setUp(content), message));
  }
});
