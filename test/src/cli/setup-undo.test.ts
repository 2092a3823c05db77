// What `gnt-ha setup --undo` says before it changes anything.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { SetupContext } from '../../../src/cli/setup-options.ts';
import { undoSetup } from '../../../src/cli/setup-undo.ts';
import type { SetupFacts } from '../../../src/setup/rules/facts.ts';
import { facts, planned } from '../setup/rules/hosts.ts';

async function printDryRun(given: SetupFacts): Promise<string> {
  const printed: string[] = [];
  const env = { run: async () => ({ kind: 'not-found', program: 'cibadmin' }) };
  const io = { print: (text: string) => printed.push(text) };

  await undoSetup({ env, io, facts: { ...given, drbd: {} }, dryRun: true } as unknown as SetupContext);
  return printed.join('');
}

it('an undo says which fence devices to delete from a cluster that stays', async () => {
  assert.match(
    await printDryRun(facts({ h1: { resources: 2 }, h2: { resources: 2 } })),
    /Any fence devices stay\. Before you remove the package, delete those that use one of its programs\./,
  );
});

it('an undo does not mention the fence devices of a cluster that it removes', async () => {
  const corosyncConf = planned(facts({ h1: {}, h2: {}, h3: {} })).conf;
  const text = await printDryRun(facts({ h1: { corosyncConf, resources: 2 }, h2: {} }));

  assert.match(text, /their configuration and keys are deleted/);
  assert.doesNotMatch(text, /fence devices stay/);
});
