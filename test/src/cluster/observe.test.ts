// Tests what a host stores between observations of the cluster, and how it notices changes.

import assert from 'node:assert/strict';
import { describe } from 'node:test';
import {
  cacheIdleNodePassResult,
  invalidateNodePassCache,
  readCachedNodePassProblems,
  readMembershipAndCibFingerprints,
} from '../../../src/cluster/node-pass-cache.ts';
import { measureForwardClockStep, observeCluster } from '../../../src/cluster/observe.ts';
import { OFFLINE_LIMIT_WINDOW_MS } from '../../../src/cluster/rules/pass-settings.ts';
import type { Env, Files } from '../../../src/env/env.ts';
import {
  CLOCK_OFFSET_FILE,
  LAST_IDLE_NODE_PASS_FILE,
  LOCAL_FENCING_HISTORY_FILE,
  LOCAL_FENCING_HISTORY_LOCK_FILE,
} from '../../../src/env/paths.ts';
import { formatProcessIdentity } from '../../../src/env/process.ts';
import type { Problem } from '../../../src/problems/problem.ts';
import { crmMonXml } from '../../programs/pacemaker-xml.ts';
import { promptly } from '../env/results.ts';
import type { Machine } from '../ganeti/machine.ts';
import { onMachine } from '../ganeti/on-machine.ts';
import { printed } from '../pacemaker/fixtures.ts';

const REQUEST = {
  ganetiNodes: ['h1', 'h2'],
  notifiedFenced: [],
  simulatedUnproven: false,
  remember: true,
};

/**
 * Observes the cluster while the lock of the observations exists already. Returns the accesses to the lock and to the
 * observations, in order. `onBusy` is called each time the lock is found, and may remove it.
 */
async function observeWhileLocked(machine: Machine, onBusy: () => void): Promise<readonly string[]> {
  machine.put(LOCAL_FENCING_HISTORY_LOCK_FILE, formatProcessIdentity(machine.env));
  const seen: string[] = [];
  const { files } = machine.env;
  const env: Env = {
    ...machine.env,
    run: async () => printed(crmMonXml({ nodes: [{ name: 'h1' }, { name: 'h2' }] })),
    files: {
      ...files,
      create: (path, text) => {
        const created = files.create(path, text);
        if (path === LOCAL_FENCING_HISTORY_LOCK_FILE && created.kind === 'exists') {
          seen.push('busy');
          onBusy();
        }
        return created;
      },
      read: (path) => {
        if (path === LOCAL_FENCING_HISTORY_FILE) seen.push('read');
        return files.read(path);
      },
      write: (path, text, mode) => {
        if (path === LOCAL_FENCING_HISTORY_FILE) seen.push('write');
        return files.write(path, text, mode);
      },
    },
  };
  const { answer } = await observeCluster(env, REQUEST);
  assert.equal(answer.kind, 'ok');
  return seen;
}

onMachine('the saved observations are read only after the lock is free', async (machine) => {
  const seen = await observeWhileLocked(machine, () =>
    machine.env.files.remove(LOCAL_FENCING_HISTORY_LOCK_FILE),
  );
  assert.deepEqual(seen, ['busy', 'read', 'write']);
  assert.equal(machine.read(LOCAL_FENCING_HISTORY_LOCK_FILE), undefined);
});

onMachine(
  'the saved observations are updated without the lock if it does not become free',
  async (machine) => {
    const seen = await promptly(observeWhileLocked(machine, () => {}));
    assert.deepEqual(
      seen.filter((step) => step !== 'busy'),
      ['read', 'write'],
    );
  },
);

const MINUTE = 60_000;

/** Observes the clock on a host with this uptime, whose clock was set forward by `setMs` in all. */
function observeClock({ env }: Machine, upMs: number | undefined, setMs: number): number {
  const wallMs = 1_753_000_000_000 + (upMs ?? 0) + setMs;
  const read: Files['read'] = (path) => {
    if (path !== '/proc/uptime') return env.files.read(path);
    if (upMs === undefined) return { kind: 'missing' };
    return { kind: 'ok', value: `${(upMs / 1000).toFixed(2)} 0.00\n`, mtimeMs: wallMs };
  };
  const clock = { ...env.clock, now: () => wallMs };
  const { ms, remember } = measureForwardClockStep({ ...env, files: { ...env.files, read }, clock });
  remember();
  return ms;
}

describe('how far the clock was set forward', () => {
  onMachine('is less than a second if the clock is only adjusted slowly', (machine) => {
    observeClock(machine, MINUTE, 0);
    assert.equal(observeClock(machine, 11 * MINUTE, 300), 300);
    assert.ok(observeClock(machine, 12 * MINUTE, 300) <= 300);
  });

  onMachine('is the size of the step, until the window of the offline limit has passed', (machine) => {
    observeClock(machine, MINUTE, 0);
    assert.equal(observeClock(machine, 2 * MINUTE, 13 * MINUTE), 13 * MINUTE);
    assert.equal(observeClock(machine, OFFLINE_LIMIT_WINDOW_MS, 13 * MINUTE), 13 * MINUTE);
    assert.equal(observeClock(machine, OFFLINE_LIMIT_WINDOW_MS + 5 * MINUTE, 13 * MINUTE), 0);
  });

  onMachine('is 0 if the clock was set back', (machine) => {
    observeClock(machine, MINUTE, 0);
    assert.equal(observeClock(machine, 2 * MINUTE, -13 * MINUTE), 0);
  });

  onMachine('is the sum of two steps', (machine) => {
    observeClock(machine, MINUTE, 0);
    observeClock(machine, 2 * MINUTE, 5 * MINUTE);
    assert.equal(observeClock(machine, 3 * MINUTE, 10 * MINUTE), 10 * MINUTE);
  });

  onMachine('is 0 if the saved file is damaged or the uptime is unknown', (machine) => {
    observeClock(machine, MINUTE, 0);
    machine.put(CLOCK_OFFSET_FILE, '[{"offsetMs":1');
    assert.equal(observeClock(machine, 2 * MINUTE, MINUTE), 0);
    assert.equal(observeClock(machine, undefined, 5 * MINUTE), 0);
  });
});

const RING = '/var/lib/corosync/ringid_1';
const CIB = '/var/lib/pacemaker/cib/cib.xml';
const PROBLEMS: readonly Problem[] = [{ code: 'GNH205', text: 'Fencing is off.' }];

/** A test on a machine whose last pass found the problems `PROBLEMS` and had nothing to do. */
function afterPass(title: string, body: (machine: Machine) => void): void {
  onMachine(title, (machine) => {
    machine.put(RING, Buffer.alloc(8, 1));
    machine.put(CIB, '<cib/>');
    cacheIdleNodePassResult(machine.env, readMembershipAndCibFingerprints(machine.env), PROBLEMS);
    body(machine);
  });
}

function unresolved(machine: Machine, laterMs = 0): readonly Problem[] | undefined {
  const clock = { ...machine.env.clock, now: () => Date.now() + laterMs };
  return readCachedNodePassProblems({ ...machine.env, clock });
}

afterPass('the result of the last pass is valid for a minute if nothing changes', (machine) => {
  assert.deepEqual(unresolved(machine), PROBLEMS);
  assert.deepEqual(unresolved(machine, 55_000), PROBLEMS);
  assert.equal(unresolved(machine, 60_000), undefined);
});

afterPass('the result expires if the clock was set back', (machine) => {
  assert.equal(unresolved(machine, -10_000), undefined);
});

const CHANGES: readonly [string, (machine: Machine) => unknown][] = [
  ['if the membership changes', (machine) => machine.put(RING, Buffer.alloc(8, 2))],
  ['if the configuration of Pacemaker changes', (machine) => machine.put(CIB, '<cib admin_epoch="1"/>')],
  ['if the configuration of Pacemaker cannot be read', ({ env }) => env.files.remove(CIB)],
  ['after invalidateNodePassCache', ({ env }) => invalidateNodePassCache(env)],
];
for (const [when, change] of CHANGES) {
  afterPass(`the result expires ${when}`, (machine) => {
    change(machine);
    assert.equal(unresolved(machine), undefined);
  });
}

for (const text of [
  '',
  'garbage',
  'null',
  '{}',
  `{"ring":1,"cib":"x","until":${Date.now() + 30_000},"problems":[]}`,
  '{"ring":"x"',
]) {
  afterPass(`a saved result of ${JSON.stringify(text)} is ignored`, (machine) => {
    machine.put(LAST_IDLE_NODE_PASS_FILE, text);
    assert.equal(unresolved(machine), undefined);
  });
}

afterPass('the result is not used if the membership changed during the pass', (machine) => {
  const changeMarks = readMembershipAndCibFingerprints(machine.env);
  machine.put(RING, Buffer.alloc(8, 3));
  cacheIdleNodePassResult(machine.env, changeMarks, []);
  assert.equal(unresolved(machine), undefined);
});

afterPass('the result of a monitor just after a change of the membership is not reused', (machine) => {
  machine.put(RING, Buffer.alloc(8, 3));
  cacheIdleNodePassResult(machine.env, readMembershipAndCibFingerprints(machine.env, 'monitor'), []);
  assert.equal(unresolved(machine), undefined);
});

onMachine('nothing is saved without a ring id and a configuration of Pacemaker', (machine) => {
  assert.equal(readMembershipAndCibFingerprints(machine.env), undefined);
  cacheIdleNodePassResult(machine.env, undefined, []);
  assert.equal(machine.read(LAST_IDLE_NODE_PASS_FILE), undefined);
});
