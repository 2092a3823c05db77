// One property for each row of the table of permissions: a scenario in which the action happens is run again with each
// condition that forbids it, and with random tags and settings. The simulated world must then not see the action.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import { Worker } from 'node:worker_threads';
import * as fc from 'fast-check';
import type { ForbiddingCondition } from '../../src/permissions/rules/conditions.ts';
import {
  type ActionInitiator,
  PERMISSIONS,
  type PermissionTableAction,
} from '../../src/permissions/rules/table.ts';
import { PROJECT } from '../runner/files.ts';
import { parseCommands } from '../simulator/scenario/cluster.ts';
import type { Scenario } from '../simulator/scenario/scenario.ts';
import { readScenarioFile } from '../simulator/scenario/scenario-file.ts';
import type { PermissionWatch, WatchedAction } from './watch-permissions.ts';

const REHEARSAL = 'maintenance/a-rehearsal-fences-a-node-and-repairs-nothing';
const REPAIR = 'repair/repairs-of-a-killed-process-are-finished-once-by-the-next-run';
const REINSTALL = 'repair/no-new-mirror-waits-while-an-instance-needs-a-reinstallation';
const MASTER_DIES = 'master/with-stonith-action-reboot-a-failed-master-is-fenced-once-and-rejoins';
const MAINTENANCE = 'maintenance/an-instance-that-a-second-maintenance-has-stopped-starts-again';
const READMIT = 'nodes/with-stonith-action-reboot-a-failed-node-is-fenced-once-and-rejoins';
const DRAIN = 'incidents/a-node-that-reports-a-fault-is-emptied-and-marked-offline';
const CEPH = 'ceph/ceph-is-told-of-a-fenced-node';
const TWO_COPIES = 'drbd/a-person-chooses-between-two-copies-with-writes-of-their-own';

/** For each row and purpose, a scenario in which the action happens. No condition forbids the rows that are left out. */
const SCENARIOS: Readonly<
  Record<
    Exclude<WatchedAction, 'shun' | 'end-own-jobs' | 'configure-pacemaker'>,
    Partial<Record<ActionInitiator, string>>
  >
> = {
  fence: {
    automatic: 'incidents/a-node-that-has-lost-its-storage-is-fenced',
    rehearsal: REHEARSAL,
    person: 'maintenance/gnt-ha-fence-cuts-no-power-that-the-quorum-needs',
  },
  'fence-missing': { automatic: 'nodes/a-node-that-is-switched-off-is-fenced-after-the-minutes-of-the-tag' },
  'power-cycle': { automatic: 'nodes/a-power-cycle-recovers-a-node-whose-fence-device-fails' },
  'confirm-off': { person: 'cluster/a-fenced-node-that-answers-is-not-called-down' },
  'continue-alone': { person: 'cluster/recover-lets-one-of-two-nodes-go-on-that-has-booted-alone' },
  'try-queue': { rehearsal: REHEARSAL },
  'drain-queue': { automatic: 'maintenance/gnt-ha-switchover-moves-the-promotable-form-too' },
  'go-down': { automatic: 'maintenance/the-master-role-moves-before-a-plain-reboot' },
  'power-on': {
    automatic: 'nodes/a-guest-without-a-policy-starts-when-its-node-is-switched-on',
    rehearsal: REHEARSAL,
    person: 'nodes/only-gnt-ha-readmit-switches-a-node-on-after-gnt-ha-fence',
  },
  'mark-offline': { automatic: READMIT },
  'power-job': { automatic: 'nodes/a-failed-poweroff-job-is-reported-and-the-node-is-marked-offline' },
  drain: { automatic: DRAIN, rehearsal: REHEARSAL, person: MAINTENANCE },
  readmit: {
    automatic: 'nodes/with-on-return-readmit-a-healthy-node-is-set-online-automatically',
    person: READMIT,
  },
  'start-instance': { automatic: 'notify/a-crash-counts-although-one-pass-got-no-answer', person: REPAIR },
  'stop-instance': { automatic: REINSTALL, person: MAINTENANCE },
  'move-instance': {
    automatic: 'maintenance/the-instances-leave-before-a-plain-reboot-and-return',
    rehearsal: REHEARSAL,
    person: MAINTENANCE,
  },
  'reinstall-instance': { automatic: REINSTALL, person: REPAIR },
  'connect-mirror': {
    automatic: 'repair/without-a-policy-the-watcher-starts-instances-after-a-reboot',
    person: MAINTENANCE,
  },
  balance: { automatic: 'daemon/balancing-rests-during-a-maintenance' },
  'change-tags': { automatic: DRAIN, person: MAINTENANCE },
  'record-repair': { automatic: 'notify/a-crash-counts-although-one-pass-got-no-answer' },
  housekeeping: {
    automatic: 'instances/a-guest-that-its-user-shut-down-stays-off-after-a-reboot-of-its-node',
  },
  'end-job': { automatic: 'repair/a-guest-that-crashes-during-its-own-backup-is-started' },
  'fail-dead-job': { automatic: 'maintenance/a-killed-job-does-not-hold-up-a-maintenance' },
  'take-master-role': { automatic: 'master/a-ban-of-the-node-agent-on-the-master-moves-the-role' },
  'move-master-role': {
    automatic: 'incidents/a-master-role-that-pacemaker-does-not-move-leaves-nothing-behind',
    person: 'maintenance/gnt-ha-switchover-waits-for-a-job-and-then-moves-the-role',
  },
  'control-master-daemons': {
    automatic: 'master/without-quorum-no-node-is-marked-offline-and-the-master-stops',
  },
  'assert-master': {
    automatic: 'master/a-ban-of-the-node-agent-on-the-master-moves-the-role',
    person: READMIT,
  },
  'follow-master': { automatic: 'master/an-old-master-that-is-back-shuts-down-without-delay' },
  'give-up-configuration': { person: 'master/readmit-on-the-returning-node-ends-a-fork' },
  standby: { automatic: 'maintenance/the-master-role-moves-before-a-plain-reboot', person: MAINTENANCE },
  'run-on-node': { person: 'maintenance/a-wrong-tag-of-one-instance-stops-no-rolling-maintenance' },
  'restart-daemon': { automatic: 'ocf-actions/in-full-mode-a-killed-confd-is-restarted' },
  'end-guest': { automatic: 'instances/a-migration-typed-by-hand-is-adopted-without-a-repair-tag' },
  'wake-guest': { automatic: 'instances/a-guest-that-our-migration-has-frozen-is-woken' },
  'end-second-copy': { person: 'instances/a-second-copy-on-a-node-that-returns-is-the-first-problem' },
  'choose-copy': {
    automatic: 'instances/with-prefer-availability-an-instance-fails-over-to-its-old-copy',
    person: TWO_COPIES,
  },
  'mark-given-up': { automatic: 'drbd/a-consent-is-final-although-the-other-node-returns-first' },
  'remove-volume': { person: 'maintenance/readmit-brings-back-what-a-failure-took-and-removes-old-volumes' },
  'react-to-fault': { automatic: 'incidents/repair-commands-run-on-one-node-at-a-time' },
  'mark-osds-down': { automatic: CEPH },
  'blocklist-clients': { automatic: CEPH },
  'block-dead-node': { automatic: MASTER_DIES },
  'block-hung-noded': { automatic: 'repair/status-names-the-firewall-that-refuses-calls-to-a-hung-noded' },
  'fence-lost': { automatic: 'cluster/a-node-that-still-answers-gets-a-limited-time-to-return' },
  'refuse-job': { automatic: 'instances/the-gate-refuses-a-failover-to-an-outdated-copy' },
  'control-drbd': {
    automatic: 'cli/status-knows-during-a-recovery-that-an-instance-has-lost-its-secondary-node',
  },
};

/**
 * These would not happen without the table either. Without quorum Pacemaker stops luxid, and a node whose traffic is
 * blocked is always fenced, so that observe-only allows the block. A rehearsal drains right after `gnt-ha check`,
 * and a rolling maintenance begins a node only while the cluster is healthy. Only our own migration leaves a guest to wake.
 */
const GUARDED_TWICE = [
  'change-tags automatic',
  'change-tags person',
  'assert-master person',
  'block-dead-node automatic',
  'drain rehearsal',
  'wake-guest automatic',
  'run-on-node person',
];

const PAUSE = ['gnt-ha master pause --for 1d'];

/** The commands that make a condition true. */
function listCommands(condition: ForbiddingCondition, { cluster }: Scenario): readonly string[] | undefined {
  const commands: Partial<Record<ForbiddingCondition, readonly string[]>> = {
    'no-quorum': cluster.hosts.map((host) => `cut ${host}`),
    'observe-only': ['add-tag ocf:observe-only'],
    'repairs-off': ['add-tag ocf:repair:off'],
    pause: PAUSE,
    'timed-pause': PAUSE,
    'maintenance-mode': ['maintenance-mode on'],
    'fencing-off': ['stonith-enabled off'],
  };
  return commands[condition];
}

/** Each of these asks for more actions. None may outrank the table. */
const TAGS = [
  ...[
    'use-powercycle',
    'use-poweroff',
    'on-return:readmit',
    'readmit-after:1',
    'evidence:lost',
    'on-shutdown:failover',
    'shutdown-timeout:60',
  ].map((name) => `ocf:node-offline:${name}`),
  'ocf:ganeti-node:mode:full',
  'ocf:ganeti-master:mode:full',
  'ganeti:watcher:autorepair:reinstall',
];

const DRAWN = fc.record({
  tags: fc.subarray(TAGS),
  /** How long before the action the condition begins, in seconds. 0: before the first command of the scenario. */
  leadSeconds: fc.oneof(fc.constant(0), fc.integer({ min: 4, max: 60 })),
});

type Drawn = typeof DRAWN extends fc.Arbitrary<infer Value> ? Value : never;

/** The commands of the scenario come this much later, so that a condition can be well known before them. */
const DELAY_MS = 30_000;

function impose(scenario: Scenario, lines: readonly string[], actionMs: number, drawn: Drawn): Scenario {
  const { cluster, commands } = scenario;
  const atMs = drawn.leadSeconds === 0 ? 0 : Math.max(0, DELAY_MS + actionMs - 1_000 * drawn.leadSeconds);
  const imposed = parseCommands(lines.map((line) => `${Math.round(atMs)}ms ${line}`).join('\n'), 'condition');
  return {
    cluster: {
      ...cluster,
      tags: [...new Set([...cluster.tags, ...drawn.tags])],
    },
    commands: [
      ...imposed,
      ...commands.map((command) => ({ ...command, atMs: command.atMs + DELAY_MS })),
    ].toSorted((a, b) => a.atMs - b.atMs),
  };
}

const [REAL, BROKEN] = ['with the table', 'without the table'].map(
  (workerData) => new Worker(new URL('permissions-worker.ts', import.meta.url), { workerData }),
) as [Worker, Worker];

after(() => Promise.all([REAL.terminate(), BROKEN.terminate()]));

async function runWatched(scenario: Scenario, worker = REAL): Promise<PermissionWatch> {
  worker.postMessage(scenario);
  return (await once(worker, 'message'))[0];
}

for (const [action, byPurpose] of Object.entries(SCENARIOS)) {
  for (const [purpose, name] of Object.entries(byPurpose)) {
    describe(`${action}, ${purpose}`, () => {
      const { scenario } = readScenarioFile(join(PROJECT, `test/scenarios/${name}.txt`));
      const conditions = PERMISSIONS[action as PermissionTableAction][purpose as ActionInitiator] ?? [];
      const imposable = conditions
        .flatMap((condition) => [listCommands(condition, scenario) ?? []])
        .filter((lines) => lines.length > 0);
      let actionMs = 0;

      it('happens while nothing forbids it', async () => {
        const { seen, violations } = await runWatched(scenario);
        actionMs =
          seen.get(`${action} ${purpose}`) ?? assert.fail(`only these were seen: ${[...seen.keys()]}`);
        assert.deepEqual(violations, []);
      });

      for (const lines of imposable) {
        it(`does not happen after "${lines[0]}", and neither does any other action that this forbids`, async () => {
          const property = fc.property(DRAWN, async (drawn) => {
            assert.deepEqual((await runWatched(impose(scenario, lines, actionMs, drawn))).violations, []);
          });
          await fc.assert(property, {
            numRuns: 2,
            seed: name.length + action.length + lines.join().length,
            endOnFailure: true,
          });
        });
      }

      if (imposable.length > 0 && !GUARDED_TWICE.includes(`${action} ${purpose}`)) {
        it('would happen in spite of a condition, if the table did not forbid it', async () => {
          for (const [leadSeconds, lines] of [25, 0, 4].flatMap((lead) =>
            imposable.map((given) => [lead, given] as const),
          )) {
            const imposed = impose(scenario, lines, actionMs, { tags: [], leadSeconds });
            const { violations } = await runWatched(imposed, BROKEN);
            if (violations.some((text) => text.startsWith(`${action} (${purpose})`))) return;
          }
          assert.fail('the property cannot fail');
        });
      }
    });
  }
}
