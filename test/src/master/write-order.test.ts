// The order of the writes that docs/internals/master.md describes, and failures between them.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { failure } from '../../../src/env/attempt.ts';
import { NO_VOTING_SHELL_FRAGMENT_FILE } from '../../../src/env/paths.ts';
import {
  isVotingDisabled,
  markMasterStarted,
  markMasterSteppedDown,
  readMasterRoleRunState,
} from '../../../src/state/run-state.ts';
import { rulesOf, type Watch, watch } from '../../campaign/watch.ts';
import { describeOutcome } from '../../scenarios/run.ts';
import { parseCluster, parseCommands } from '../../simulator/scenario/cluster.ts';
import { runScenario } from '../../simulator/scenario/scenario.ts';
import type { Effect, World } from '../../simulator/world/world.ts';
import { onMachine } from '../ganeti/on-machine.ts';

/** The master h1 dies while h2 is up but offline, so h3 must claim the vote of h2 and skip Ganeti's vote. */
const TAKEOVER = ['5s power-off h2', '1m power-on h2', '90s power-off h1'];

const TAKEOVER_WRITES = [
  'master.starting',
  'nft -f',
  '/write_ssconf_files',
  'no-voting.sh',
  'gnt-cluster master-failover',
  'master.taken',
  'master.returning',
  'master.started',
];

/** Runs the commands on three nodes under the campaign's watchers, and returns the outcome. */
async function simulate(
  commands: readonly string[],
  onEffect: (effect: Effect, world: World) => void,
): Promise<readonly string[]> {
  // The limit keeps the old master online, so that its successor has a returning candidate to record.
  const cluster = parseCluster('{ "hosts": 3, "tags": ["ocf:node-offline:max:1"] }', 'cluster');
  const scenario = { cluster, commands: parseCommands(commands.join('\n'), 'commands') };

  let watching: Watch | undefined;
  const { simCluster } = await runScenario(scenario, (started) => {
    watching = watch(started, rulesOf(cluster));

    const { world } = started;
    const notifyWatchers = world.onEffect;
    world.onEffect = (effect) => {
      notifyWatchers?.(effect);
      onEffect(effect, world);
    };
  });

  return describeOutcome(simCluster, watching?.conclude() ?? []);
}

/** Asserts that a host makes each of these writes, for the first time in this order. */
async function assertOrder(
  commands: readonly string[],
  hostName: string,
  writes: readonly string[],
): Promise<void> {
  const seen = new Set<string>();
  await simulate(commands, ({ host, text }) => {
    const write = writes.find((part) => text.includes(part));
    if (host.name === hostName && write !== undefined) seen.add(write);
  });

  assert.deepEqual([...seen], writes);
}

it('a new master claims the votes before it skips the vote, and records its start last', async () => {
  await assertOrder([...TAKEOVER, '3m end'], 'h3', TAKEOVER_WRITES);
});

for (const write of TAKEOVER_WRITES) {
  it(`one master remains if the successor loses power at ${write}, and both nodes boot`, async () => {
    let hasCrashed = false;
    const outcome = await simulate([...TAKEOVER, '3m power-on h1 h3', '7m end'], ({ host, text }, world) => {
      if (hasCrashed || host.name !== 'h3' || !text.includes(write)) return;

      hasCrashed = true;
      // The simulator announces a write just before it happens.
      queueMicrotask(() => world.powerOff(host));
    });

    assert.ok(hasCrashed);
    assert.match(outcome.join('\n'), /^master: h[13]$/m);
    assert.doesNotMatch(outcome.join('\n'), /broken invariants/);
  });
}

it('a returning master records that it is outdated before it names the working master', async () => {
  const fork = [
    '5s power-off h1',
    '+1m power-off h2 h3',
    '+10s power-on h1',
    '+1m expect-votes h1 1',
    '+3m gnt-ha h1 recover --ignore-limit h2 h3',
    '+1m power-on h2 h3',
    '+1m end',
  ];
  await assertOrder(fork, 'h2', ['known-offline', 'ssconf_master_node', 'ganeti-given-way-to']);
});

onMachine(
  'a master that steps down on a full disk no longer counts as started, and votes again',
  (machine) => {
    const { env } = machine;
    markMasterStarted(env);
    machine.put(NO_VOTING_SHELL_FRAGMENT_FILE, '');
    assert.deepEqual([readMasterRoleRunState(env), isVotingDisabled(env)], ['started', true]);

    const fullDisk = { ...env.files, write: () => failure('ENOSPC') };
    assert.equal(markMasterSteppedDown({ ...env, files: fullDisk }).kind, 'failed');
    assert.deepEqual([readMasterRoleRunState(env), isVotingDisabled(env)], ['none', false]);
  },
);
