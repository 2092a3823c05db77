// What a released version has stored opens whole, and what a later version stores is never misread.

import assert from 'node:assert/strict';
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { listIgnoredTags } from '../../../src/cluster/rules/setting-tags.ts';
import { SETTINGS } from '../../../src/cluster/rules/settings.ts';
import { readMemory, saveMemory } from '../../../src/drbd/memory.ts';
import { formatStored, migrateStored } from '../../../src/env/formats.ts';
import * as paths from '../../../src/env/paths.ts';
import { FaultReportStore } from '../../../src/incidents/report-store.ts';
import { GANETI_DEFAULTS_BLOCK } from '../../../src/master/defaults.ts';
import { CIB_FILE } from '../../../src/pacemaker/cib.ts';
import { readAdminOverrides } from '../../../src/permissions/stored-overrides.ts';
import { explainMeaninglessTag } from '../../../src/repair/rules/meaningless-tags.ts';
import { LocalLogbook, readLogbook } from '../../../src/report/logbook.ts';
import { appendEvents, readEntriesSince } from '../../../src/state/event-log.ts';
import { markConfigOutdated, readOutdatingSerial } from '../../../src/state/run-state.ts';
import { isShunListDamaged, readShunEntries, writeShunEntries } from '../../../src/state/shunned-nodes.ts';
import { scopedMachine } from '../ganeti/on-machine.ts';
import { messageOf } from '../report/records.ts';
import { loadSample, parseTagList, readSample, SAMPLES_DIR } from './stored-samples.ts';

const machine = scopedMachine();

const SAMPLES = globSync('*/*.read', { cwd: SAMPLES_DIR }).map((file) => file.replace('.read', ''));

it('there are samples of 0.2.0', () => assert.ok(SAMPLES.includes('0.2.0/lab')));

for (const sample of SAMPLES) {
  describe(`the sample ${sample}`, () => {
    it('means what it meant to the version that wrote it', async () => {
      const expected = JSON.parse(readFileSync(join(SAMPLES_DIR, `${sample}.read`), 'utf8'));
      assert.deepEqual(await readSample(machine.env, sample), expected);
    });

    it('has no tag that is reported or blocks a repair', () => {
      for (const [owner, tags] of parseTagList(loadSample(machine.env, sample).text('tags.txt'))) {
        const object = owner.startsWith('/nodes/') ? 'node' : 'instance';
        const complaints =
          owner === '/cluster'
            ? listIgnoredTags(tags)
            : tags.filter((tag) => explainMeaninglessTag({ object, name: owner }, tag) !== undefined);
        assert.deepEqual(complaints, [], owner);
      }
    });
  });
}

describe('the first change to a file of 0.2.0 keeps its content, needs no backup, and adds the format', () => {
  const assertWritten = (env: Parameters<typeof readLogbook>[0], path: string, format: number) => {
    assert.equal(JSON.parse(env.files.read(path).value?.trim().split('\n').at(-1) ?? '').format, format);
    assert.deepEqual(
      env.files.list(paths.OWN_STATE_DIR).filter((name) => name.includes('.kept-')),
      [],
    );
  };

  it('in the logbook', () => {
    const { env } = loadSample(machine.env, '0.2.0/lab');
    const before = readLogbook(env);
    new LocalLogbook(env).replace({ ...before, messages: [...before.messages, messageOf('new')] });

    assert.deepEqual(readLogbook(env).failures, before.failures);
    assertWritten(env, paths.FAILURE_LOGBOOK_FILE, 1);
  });

  it('in the event log', () => {
    const { env } = loadSample(machine.env, '0.2.0/lab');
    const before = readEntriesSince(env, 0);
    const event = { event: 'queue-drained', text: 'x' } as const;
    appendEvents(env, 'stop', [event]);

    assert.deepEqual(readEntriesSince(env, 0), [
      ...before,
      { at: env.clock.now(), trigger: 'stop', ...event },
    ]);
    assertWritten(env, paths.EVENT_LOG_FILE, 1);
  });

  it('in the DRBD state', () => {
    const { env } = loadSample(machine.env, '0.2.0/lab');
    const before = readMemory(env);
    saveMemory(env, before);

    assert.deepEqual([readMemory(env), Object.keys(before).length], [before, 1]);
    assertWritten(env, paths.DRBD_STATE_FILE, 2);
  });

  it('in the list of shunned nodes', () => {
    const { env } = loadSample(machine.env, '0.2.0/simulator');
    const entries = readShunEntries(env).toReversed();
    writeShunEntries(env, entries);

    assert.deepEqual(readShunEntries(env), entries);
    assertWritten(env, paths.SHUNNED_NODES_FILE, 1);
  });

  it('in the fault reports, which were a bare list', () => {
    const { env } = loadSample(machine.env, '0.2.0/simulator');
    const before = new FaultReportStore(env).kept;
    new FaultReportStore(env).add(
      [{ uuid: 'new', script: 'raid', action: 'evacuate', original: {} }],
      env.clock.now(),
    );

    assert.deepEqual(new FaultReportStore(env).kept.slice(1), before);
    assertWritten(env, paths.INCIDENT_REPORTS_FILE, 2);
  });

  it('in the serial of a newer configuration, which was a bare number', () => {
    const { env } = loadSample(machine.env, '0.2.0/simulator');
    markConfigOutdated(env, 17);
    assert.equal(readOutdatingSerial(env), 18);

    markConfigOutdated(env, 19);
    assert.equal(readOutdatingSerial(env), 19);
    assertWritten(env, paths.OWN_NODE_MARKED_OFFLINE_FILE, 2);
  });
});

describe('the DRBD records of 0.2.0', () => {
  const AHEAD = 'ganeti-ha-drbd-ahead-v-';
  const migrate = (properties: object) => migrateStored('properties', properties);

  it('are dropped, except for the copies that are ahead', () => {
    const kept = { [`${AHEAD}a`]: 'ahead T1 v a', 'ganeti-ha-drbd-handler': '/bin/true' };
    const names = ['exempt', 'guard-a', 'stopped-v', 'copy-absent-v-a', 'copy-left-v-a'];
    const obsolete = Object.fromEntries(names.map((name) => [`ganeti-ha-drbd-${name}`, 'left T1 v a']));

    assert.deepEqual(migrate({ ...kept, ...obsolete }), kept);
  });

  it('keep a consent that has been used, and forget one that has not', () => {
    const givenUp = { [`${AHEAD}a`]: 'given-up T1 v a' };

    assert.deepEqual(migrate(givenUp), { [`${AHEAD}a`]: 'ahead T1 v a' });
    assert.deepEqual(migrate({ ...givenUp, [`${AHEAD}b`]: 'ahead T2 v b' }), {
      [`${AHEAD}b`]: 'ahead T1 v b accepted',
    });
  });

  it('on a node become its memory, whether or not the CIB had them', () =>
    assert.deepEqual(
      migrateStored('drbd', { duty: { kind: 'none' }, recorded: { v: 1 }, unrecorded: { w: 2 } }),
      {
        ahead: { v: 1, w: 2 },
      },
    ));
});

it('the block of 0.2.0 in /etc/default/ganeti is the one that this version writes', () => {
  assert.equal(loadSample(machine.env, '0.2.0/lab').text('default-ganeti.block'), GANETI_DEFAULTS_BLOCK);
});

// No tag stores the default of a flag, so a new default would silently replace an explicit value.
it('each flag of 0.2.0 keeps its default', () => {
  const released = {
    mode: 'armed',
    'nodes.use-poweroff': false,
    'nodes.use-powercycle': false,
    'repairs.enabled': true,
    'repairs.prefer-availability': false,
    'repairs.keep-exports': false,
    'balance.enabled': false,
    'balance.disk-moves': false,
    'web.show-reports': false,
  };
  const flags = Object.entries(SETTINGS).flatMap(([key, row]) =>
    row.type === 'flag' ? [[key, row.default]] : [],
  );
  assert.deepEqual(Object.fromEntries(flags), released);
});

describe('a format of a later version', () => {
  const relabel = (env: ReturnType<typeof loadSample>['env'], path: string) =>
    env.files.put(path, JSON.stringify({ ...JSON.parse(env.files.read(path).value ?? ''), format: 99 }));

  it('is not read, and neither is a format that is no number', () => {
    for (const format of [3, 0, 1.5, '1', null]) assert.equal(migrateStored('drbd', { format }), undefined);
    assert.deepEqual(migrateStored('drbd', JSON.parse(formatStored('drbd', { a: 1 }))), { a: 1 });
  });

  it('counts as a damaged list of shunned nodes, not as an empty one', () => {
    const { env } = loadSample(machine.env, '0.2.0/simulator');
    relabel(env, paths.SHUNNED_NODES_FILE);
    assert.equal(isShunListDamaged(env), true);
  });

  it('in Pacemaker leaves unknown whether a pause is active, and names the cure', async () => {
    const { env, text } = loadSample(machine.env, '0.2.0/lab');
    const label = (format: number) => {
      const pair = `<nvpair name="ganeti-ha-format" value="${format}"/>`;
      env.files.put(CIB_FILE, text('cib-configuration.xml').replace('id="ganeti-ha-orders">', `$&${pair}`));
      return readAdminOverrides(env);
    };

    assert.equal((await label(1)).kind, 'ok');
    assert.deepEqual(await label(3), {
      kind: 'unknown',
      message: 'the records in Pacemaker have format 3, which needs a newer version of ganeti-ha',
    });
  });
});
