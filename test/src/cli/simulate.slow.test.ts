import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import * as v from 'valibot';
import { runAgent } from '../../agents/agent-run.ts';
import { inWorld } from '../../agents/in-world.ts';

const PREDICTION = v.object({
  steps: v.array(v.object({ host: v.optional(v.string()), command: v.optional(v.string()) })),
  end: v.object({ master: v.string(), offline: v.array(v.string()) }),
});

const SCENARIO = join(
  import.meta.dirname,
  '../../scenarios/a-fenced-node-is-marked-offline-and-stays-offline-when-it-rejoins',
);

function gntHa(args: readonly string[]) {
  return runAgent('gnt-ha', ['simulate', ...args], {});
}

describe('gnt-ha simulate', { concurrency: 2 }, () => {
  it('runs the scenario in a folder and prints its story and log', async () => {
    const run = await gntHa([SCENARIO]);
    assert.equal(run.code, 0, run.stderr);
    assert.match(run.stdout, /^Given three nodes/);
    assert.match(run.stdout, /offline-submitted h3\.lab\.test/);
  });

  it('rejects a folder without a scenario, and names the missing file', async () => {
    const run = await gntHa([import.meta.dirname]);
    assert.equal(run.code, 64);
    assert.match(run.stderr, /story\.md: this file does not exist; nothing was simulated/);
  });

  for (const [line, what] of [
    ['1s nonsense', '"nonsense" is not known'],
    ['1s power-off h9', '.*h9.*; usage: power-off HOST…'],
    ['soon power-off h1', '"soon" is not a time .*'],
  ] as const) {
    it(`names the file and the line of the invalid command "${line}"`, async () => {
      const folder = mkdtempSync(join(tmpdir(), 'gha-scenario-'));
      try {
        writeFileSync(join(folder, 'story.md'), 'Given one host.\n');
        writeFileSync(join(folder, 'cluster.json'), '{"hosts": 1}');
        writeFileSync(join(folder, 'commands'), `${line}\n`);
        const run = await gntHa([folder]);
        assert.equal(run.code, 64);
        assert.match(
          run.stderr,
          new RegExp(`^${folder}/commands, line 1: ${what}; nothing was simulated\n$`),
        );
      } finally {
        rmSync(folder, { recursive: true });
      }
    });
  }

  it('needs either a folder or the nodes that fail, not both', async () => {
    assert.equal((await gntHa([])).code, 64);
    assert.equal((await gntHa([SCENARIO, '--fail', 'h2'])).code, 64);
  });

  inWorld(
    'predicts the failure of two nodes of the live cluster and changes nothing',
    { size: 5 },
    async (world) => {
      const run = await world.gntHa('simulate', '--fail', 'h1', '--fail', 'h5', '-o', 'json');
      assert.equal(run.code, 0, run.stderr);
      const { steps, end } = v.parse(PREDICTION, JSON.parse(run.stdout));
      // Pacemaker may choose any candidate that is online. The chosen node must be the one that runs the failover.
      assert.ok(['h2.lab.test', 'h3.lab.test', 'h4.lab.test'].includes(end.master), end.master);
      const takers = steps.filter(({ command }) => command === 'gnt-cluster master-failover');
      assert.deepEqual(
        takers.map(({ host }) => host),
        [end.master],
      );
      assert.deepEqual(end.offline, ['h1.lab.test', 'h5.lab.test']);
      const text = await world.gntHa('simulate', '--fail', 'h1', 'h5');
      assert.match(text.stdout, /\$ gnt-cluster master-failover\n/);
      assert.match(text.stdout, /\$ gnt-node modify --offline=yes h5\.lab\.test\n/);
      assert.match(text.stdout, /\$ stonith_admin --(?:fence|reboot) h5\n/, "Pacemaker's own name");
      assert.doesNotMatch(text.stdout, /\w=\S+ h5\.lab\.test was|autoPromote/, 'in words, not in fields');
      const asking = ['crm_mon --one-shot', 'cibadmin --query'];
      const changing = world.calls().map(({ program, args }) => `${program} ${args[0]}`);
      assert.deepEqual(
        changing.filter((call) => !asking.includes(call)),
        [],
      );
    },
  );

  inWorld(
    'starts from the current state of the cluster, with nodes that are already down',
    { size: 5 },
    async (world) => {
      world.pacemaker({
        nodes: [
          { name: 'h5', online: false, unclean: true },
          { name: 'h4', standby: true },
        ],
      });
      const run = await world.gntHa('simulate', '--fail', 'h3');
      assert.equal(run.code, 0, run.stderr);
      assert.match(run.stdout, /offline: h3\.lab\.test, h5\.lab\.test\.\n$/);
    },
  );
});
