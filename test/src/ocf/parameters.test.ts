import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { resolveMode } from '../../../src/core/settings.ts';
import { readParameters } from '../../../src/ocf/call.ts';

const DEFAULTS = {
  mode: undefined,
  evidence: undefined,
  maxOffline: undefined,
  onReturn: undefined,
  readmitAfter: undefined,
  stopMode: 'auto',
  nonCandidate: 'stopped',
  staleConfig: 'refuse',
  maintenanceDaemon: 'on',
  dataDir: '/var/lib/ganeti',
  runDir: '/var/run/ganeti',
};

test('without parameters the defaults apply', () => {
  assert.deepEqual(readParameters({}), { kind: 'ok', parameters: DEFAULTS });
});

test('valid values are accepted', () => {
  const raw = {
    mode: 'full',
    evidence: 'lost',
    max_offline: '1/3',
    on_return: 'readmit',
    readmit_after: '600',
    stop_mode: 'daemons',
    non_candidate: 'error',
    stale_config: 'allow',
    maintenance_daemon: 'off',
    data_dir: '/srv/ganeti/',
    run_dir: '/run/ganeti',
  };
  assert.deepEqual(readParameters(raw), {
    kind: 'ok',
    parameters: {
      mode: 'full',
      evidence: 'lost',
      maxOffline: '1/3',
      onReturn: 'readmit',
      readmitAfter: 600,
      stopMode: 'daemons',
      nonCandidate: 'error',
      staleConfig: 'allow',
      maintenanceDaemon: 'off',
      dataDir: '/srv/ganeti',
      runDir: '/run/ganeti',
    },
  });
});

for (const [name, value] of [
  ['mode', 'FULL'],
  ['evidence', 'fenced,lost'],
  ['max_offline', '-1'],
  ['max_offline', '2/1'],
  ['max_offline', '1/0'],
  ['max_offline', '99999'],
  ['max_offline', '0.5'],
  ['max_offline', '2 '],
  ['on_return', 'rejoin'],
  ['readmit_after', '59'],
  ['readmit_after', '86401'],
  ['readmit_after', '1h'],
  ['max_offline', 'all'],
  ['stop_mode', 'kill'],
  ['non_candidate', 'yes'],
  ['stale_config', 'maybe'],
  ['run_dir', '/var/../etc'],
  ['data_dir', 'relative'],
  ['data_dir', '/var/../etc'],
  ['run_dir', '/var/run\n/etc'],
] as const) {
  test(`${name}=${JSON.stringify(value)} is refused, and the default is returned for a stop`, () => {
    const read = readParameters({ [name]: value });
    assert.ok(read.kind === 'invalid');
    assert.ok(read.message.startsWith(`${name}=`));
    assert.deepEqual(read.parameters, DEFAULTS);
  });
}

test('the message names all invalid parameters', () => {
  const read = readParameters({ mode: 'x', evidence: 'y' });
  assert.match(read.kind === 'invalid' ? read.message : '', /^mode=x .*; evidence=y /);
});

test('unknown parameters are ignored', () => {
  assert.equal(readParameters({ trace_ra: '1', constructor: 'x' }).kind, 'ok');
});

test('a directory never contains ".." and never ends with a slash', () => {
  fc.assert(
    fc.property(fc.array(fc.constantFrom('a', '..', '.', '', 'b c', '\n'), { maxLength: 5 }), (parts) => {
      const read = readParameters({ data_dir: `/${parts.join('/')}` });
      const { dataDir } = read.parameters;
      assert.ok(dataDir.startsWith('/') && !dataDir.split('/').includes('..') && !dataDir.includes('\n'));
      assert.ok(dataDir === '/' || !dataDir.endsWith('/'));
    }),
  );
});

test('the mode comes from the check level, then the parameter, then the tag, else it is partial', () => {
  const parameters = (mode?: string): ReturnType<typeof readParameters>['parameters'] =>
    readParameters(mode === undefined ? {} : { mode }).parameters;
  assert.equal(
    resolveMode('masterMode', parameters('partial'), 10, () => ['ocf:ganeti-master:mode:partial']),
    'full',
  );
  assert.equal(
    resolveMode('masterMode', parameters('partial'), 20, () => []),
    'full',
  );
  assert.equal(
    resolveMode('masterMode', parameters('partial'), 0, () => ['ocf:ganeti-master:mode:full']),
    'partial',
  );
  assert.equal(
    resolveMode('masterMode', parameters(), 0, () => ['ocf:ganeti-master:mode:full']),
    'full',
  );
  assert.equal(
    resolveMode('masterMode', parameters(), 5, () => []),
    'partial',
  );
  resolveMode('masterMode', parameters('full'), 0, () =>
    assert.fail('the tag is read only where it decides'),
  );
});
