// The hook on a node runs real diagnose scripts and repair commands, also broken and unsafe ones.

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, chownSync, mkdirSync, rmSync, symlinkSync, utimesSync } from 'node:fs';
import { dirname } from 'node:path';
import type { Env } from '../../../src/env/env.ts';
import { encodeHookRequestAsEnv } from '../../../src/ganeti/hooks.ts';
import {
  diagnoseNode,
  type RepairCommandReply,
  type RepairCommandRequest,
  repairNode,
} from '../../../src/incidents/node-hook.ts';
import { programCommand, runAgent } from '../../programs/agent-run.ts';
import type { Machine } from '../ganeti/machine.ts';
import { onMachine } from '../ganeti/on-machine.ts';

const DIAGNOSE = '/etc/ganeti/node-diagnose-commands';
const REPAIR = '/etc/ganeti/node-repair-commands';
const REPAIRS = '/var/lib/ganeti-ha/node-repairs';
const HEALTHY = { reports: [], problems: [] };
const REPORT = `echo '{"status":"evacuate"}'`;

/** Writes a shell script. Neither its mode nor that of its folder depends on the umask. */
function script(machine: Machine, path: string, text: string, mode = 0o755): void {
  machine.put(path, `#!/bin/sh\n${text}\n`);
  chmodSync(machine.root + path, mode);
  chmodSync(dirname(machine.root + path), 0o755);
}

/** The same Env, in which no command runs longer than this. */
function impatient(env: Env, timeoutMs: number): Env {
  return { ...env, run: (command) => env.run({ ...command, timeoutMs }) };
}

function runs(machine: Machine): number {
  return (machine.read('/runs') ?? '').split('\n').length - 1;
}

async function until(condition: () => boolean): Promise<void> {
  for (let round = 0; round < 400 && !condition(); round++) {
    await new Promise((resolve) => setTimeout(resolve, 25));
  }
  assert.ok(condition());
}

onMachine(
  'a diagnosis contains the reported faults, and only the names of healthy scripts',
  async (machine) => {
    assert.deepEqual(await diagnoseNode(machine.env), HEALTHY);
    script(
      machine,
      `${DIAGNOSE}/disks`,
      `echo 'sda: 3 errors' >&2; echo '{"status":"live-repair","command":"fixdisk"}'`,
    );
    script(machine, `${DIAGNOSE}/memory`, `echo '{"status":"Ok","details":"16 GiB"}'`);
    script(machine, `${DIAGNOSE}/nfs`, `echo '{"status":"Ok","unchecked":true}'`);
    script(machine, `${DIAGNOSE}/disks.dpkg-old`, REPORT);
    script(machine, '/usr/share/fans', `[ $# = 0 ] && [ "$PWD" = / ] && ${REPORT}`);
    symlinkSync(`${machine.root}/usr/share/fans`, `${machine.root}${DIAGNOSE}/fans`);
    assert.deepEqual(await diagnoseNode(machine.env), {
      reports: [
        { script: 'disks', original: { status: 'live-repair', command: 'fixdisk' } },
        { script: 'fans', original: { status: 'evacuate' } },
      ],
      problems: [],
      healthy: ['memory'],
    });
  },
);

const BROKEN: Readonly<Record<string, readonly [string, RegExp]>> = {
  'fails after its report': [
    `${REPORT}; exit 3`,
    /^disks ended with code 3; .* Run on that node: \/etc\/ganeti\/.*disks$/,
  ],
  'is killed': ['kill -KILL $$', /^disks failed: it was killed by SIGKILL/],
  'has no interpreter': ['', /^disks failed: .*ENOENT/],
  'prints plain text': ['echo evacuate', /^disks printed no JSON object/],
  'prints a JSON list': [`echo '["evacuate"]'`, /^disks printed no JSON object/],
  'prints two reports': [`${REPORT}; ${REPORT}`, /^disks printed no JSON object/],
  'reports an unknown status': [
    `echo '{"status":"explode"}'`,
    /^disks reported the unknown status "explode"/,
  ],
  'prints 10 MB': [`head -c 10000000 /dev/zero | tr '\\0' x`, /^disks failed: it was killed by SIGPIPE/],
  'reports too much': [`printf '{"status":"evacuate","x":"%016000d"}' 0`, /^disks reported more than 16000/],
};

for (const [flaw, [text, problem]] of Object.entries(BROKEN)) {
  onMachine(`a diagnose script that ${flaw} is a problem, not a fault of the node`, async (machine) => {
    script(machine, `${DIAGNOSE}/disks`, text);
    if (text === '') machine.put(`${DIAGNOSE}/disks`, '#!/no/such/interpreter\n');
    script(machine, `${DIAGNOSE}/memory`, REPORT);
    const { reports, problems } = await diagnoseNode(machine.env);
    assert.deepEqual(reports, [{ script: 'memory', original: { status: 'evacuate' } }]);
    assert.match(problems.join('\n'), problem);
    assert.equal(problems.length, 1);
  });
}

onMachine('a diagnose script that hangs is stopped with its children', async (machine) => {
  script(machine, `${DIAGNOSE}/disks`, `${REPORT}; echo >>$GANETI_HA_ROOT/runs; sleep 1000 | sleep 1000`);
  const { reports, problems } = await diagnoseNode(impatient(machine.env, 1_000));
  assert.deepEqual(reports, []);
  assert.match(problems.join('\n'), /^disks failed: no answer in time; its report was not used\./);
  assert.equal(runs(machine), 1);
});

const UNSAFE: Readonly<Record<string, (path: string) => void>> = {
  'that every user can change': (path) => chmodSync(path, 0o757),
  'that its group can change': (path) => chmodSync(path, 0o775),
  'with the setuid bit': (path) => chmodSync(path, 0o4755),
  'that is not executable': (path) => chmodSync(path, 0o644),
  'in a folder that every user can change': (path) => chmodSync(dirname(path), 0o777),
  'that is a link to a missing file': (path) => {
    rmSync(path);
    symlinkSync('/no/such/file', path);
  },
  'that is a folder': (path) => {
    rmSync(path);
    mkdirSync(path);
  },
  'of another user': (path) => {
    if (process.getuid?.() === 0) return chownSync(path, 65534, 65534);
    // Only root can give a file away. But all programs of the system belong to another user.
    rmSync(path);
    symlinkSync('/usr/bin/env', path);
  },
};

for (const [flaw, spoil] of Object.entries(UNSAFE)) {
  onMachine(`a command ${flaw} is not run, and the answer says so`, async (machine) => {
    for (const folder of [DIAGNOSE, REPAIR]) {
      script(machine, `${folder}/disks`, `echo >>$GANETI_HA_ROOT/runs; ${REPORT}`);
      spoil(`${machine.root}${folder}/disks`);
    }
    const { reports, problems } = await diagnoseNode(machine.env);
    assert.deepEqual([reports, problems.length], [[], 1]);
    assert.match(problems.join('\n'), /was (not )?run: .*node-diagnose-commands/);
    const refused = await repair(machine, 'e1', 'disks');
    assert.match(
      refused.state === 'refused' ? refused.problem : '',
      /^disks was not run: .*node-repair-commands/,
    );
    assert.equal(runs(machine), 0);
  });
}

onMachine(
  'the answer to the master is one line of printable ASCII, whatever a script prints',
  async (machine) => {
    const original = { status: 'evacuate', details: 'Lüfter "2" \\ 🔥\n\t\x7f\x01' };
    machine.put('/report', JSON.stringify(original));
    script(machine, `${DIAGNOSE}/fans`, 'echo noise >&2; cat $GANETI_HA_ROOT/report');
    const { stdout, stderr, code } = await runAgent('ganeti-node-hook', ['diagnose'], {
      GANETI_HA_ROOT: machine.root,
    });
    assert.deepEqual([code, stderr], [0, '']);
    assert.match(stdout, /^[ -~]+\n$/);
    assert.deepEqual(JSON.parse(stdout), { reports: [{ script: 'fans', original }], problems: [] });
  },
);

onMachine('reports that are too long together become one problem', async (machine) => {
  for (const name of ['a', 'b', 'c', 'd', 'e']) {
    script(machine, `${DIAGNOSE}/${name}`, `printf '{"status":"evacuate","x":"%015000d"}' 0`);
  }
  const { reports, problems } = await diagnoseNode(machine.env);
  assert.deepEqual([reports, problems.length], [[], 1]);
});

onMachine('a second diagnosis runs nothing while the first runs, and says so', async (machine) => {
  script(machine, `${DIAGNOSE}/disks`, `echo >>$GANETI_HA_ROOT/runs; sleep 0.5; ${REPORT}`);
  const first = diagnoseNode(machine.env);
  const second = await diagnoseNode(machine.env);
  assert.deepEqual(second.reports, []);
  assert.match(second.problems.join('\n'), /an earlier diagnosis still runs/);
  assert.equal((await first).reports.length, 1);
  assert.equal(runs(machine), 1);
});

onMachine('without its lock file a diagnosis runs nothing, and says why', async (machine) => {
  script(machine, `${DIAGNOSE}/disks`, REPORT);
  machine.put('/run/ganeti-ha', 'in the way');
  const { reports, problems } = await diagnoseNode(machine.env);
  assert.deepEqual(reports, []);
  assert.match(problems.join('\n'), /node-diagnose lock not taken \(E/);
});

onMachine(
  'a diagnose script is not run again while a process of its last run cannot be killed',
  async (machine) => {
    script(machine, `${DIAGNOSE}/disks`, REPORT);
    // Only a broken disk makes such a process. This one is simply not killed.
    const pid = await machine.daemon('ganeti-mond');
    const run: Env['run'] = async () => ({
      kind: 'timed-out',
      stdout: '',
      stderr: '',
      durationMs: 18_000,
      killed: [999_999_999, pid],
    });
    await diagnoseNode({ ...machine.env, run });
    const { reports, problems } = await diagnoseNode(machine.env);
    assert.deepEqual(reports, []);
    assert.match(problems.join('\n'), /^disks was not run: an earlier run cannot be killed/);
    await machine.kill(pid);
    assert.equal((await diagnoseNode(machine.env)).reports.length, 1);
  },
);

function toVars(event: string, command?: string) {
  const request: RepairCommandRequest =
    command === undefined
      ? { kind: 'query-command', event }
      : { kind: 'run-command', event, command, report: { disk: 'ü' } };
  return encodeHookRequestAsEnv(request);
}

function repair(
  machine: Machine,
  event: string,
  command?: string,
  env = machine.env,
): Promise<RepairCommandReply> {
  return repairNode({ ...env, vars: { ...env.vars, ...toVars(event, command) } });
}

onMachine('a repair command gets the event as input, and runs only once for it', async (machine) => {
  assert.deepEqual(await repair(machine, 'e1'), { state: 'unknown' });
  script(machine, `${REPAIR}/fixdisk`, 'echo >>$GANETI_HA_ROOT/runs; cat; echo warning >&2; exit 3');
  const ended = { state: 'ended', code: 3, output: '{"disk":"ü"}warning\n' };
  assert.deepEqual(await repair(machine, 'e1', 'fixdisk'), ended);
  // A reboot deletes /run.
  rmSync(`${machine.root}/run`, { recursive: true });
  assert.deepEqual(await repair(machine, 'e1', 'fixdisk'), ended);
  assert.deepEqual(await repair(machine, 'e1'), ended);
  assert.equal(runs(machine), 1);
  await repair(machine, 'e2', 'fixdisk');
  assert.equal(runs(machine), 2);
});

onMachine('only the end of a long output is returned', async (machine) => {
  script(machine, `${REPAIR}/fixdisk`, 'seq 100000');
  const ended = await repair(machine, 'e1', 'fixdisk');
  assert.ok(ended.state === 'ended');
  assert.equal(ended.output.length, 1_000);
  assert.ok(ended.output.endsWith('\n99999\n100000\n'));
});

onMachine('a repair that was interrupted is never started again', async (machine) => {
  script(machine, `${REPAIR}/fixdisk`, 'echo >>$GANETI_HA_ROOT/runs; exec sleep 20');
  const [file = '', ...words] = [...programCommand('ganeti-node-hook'), 'repair'];
  const vars = toVars('e1', 'fixdisk');
  const hook = spawn(file, words, { env: { GANETI_HA_ROOT: machine.root, ...vars }, stdio: 'ignore' });
  await until(() => runs(machine) === 1);
  assert.deepEqual(await repair(machine, 'e1', 'fixdisk'), { state: 'running' });
  assert.deepEqual(await repair(machine, 'e1'), { state: 'running' });
  assert.deepEqual(await repair(machine, 'e2', 'fixdisk'), { state: 'running' }, 'it waits for the first');
  assert.deepEqual(await repair(machine, 'e2'), { state: 'unknown' });
  const closed = once(hook, 'close');
  hook.kill('SIGKILL');
  await closed;
  assert.deepEqual(await repair(machine, 'e1', 'fixdisk'), { state: 'interrupted' });
  assert.deepEqual(await repair(machine, 'e1'), { state: 'interrupted' });
  assert.equal(runs(machine), 1);
});

onMachine('a repair command that hangs is stopped, and does not run again', async (machine) => {
  script(machine, `${REPAIR}/fixdisk`, 'echo >>$GANETI_HA_ROOT/runs; echo begun; sleep 1000');
  const ended = await repair(machine, 'e1', 'fixdisk', impatient(machine.env, 1_000));
  assert.ok(ended.state === 'ended');
  assert.deepEqual([ended.code, ended.output], [undefined, 'begun\n']);
  assert.match(ended.problem ?? '', /^fixdisk failed: no answer in time\. /);
  assert.deepEqual(await repair(machine, 'e1', 'fixdisk'), ended);
  assert.equal(runs(machine), 1);
});

for (const command of ['missing', '../node-diagnose-commands/disks', '/bin/true', 'disks.old', '-', ' ']) {
  onMachine(`nothing is run for the command name “${command}”`, async (machine) => {
    for (const path of [`${DIAGNOSE}/disks`, `${REPAIR}/disks.old`, `${REPAIR}/disks`]) {
      script(machine, path, 'echo >>$GANETI_HA_ROOT/runs');
    }
    assert.equal((await repair(machine, 'e1', command)).state, 'refused');
    assert.equal(runs(machine), 0);
    assert.equal((await repair(machine, 'e1', 'disks')).state, 'ended', 'another call may correct the name');
  });
}

for (const event of ['', '../e1', 'e 1', 'e1\n', 'x'.repeat(81)]) {
  onMachine(`nothing is run for the event ${JSON.stringify(event)}`, async (machine) => {
    script(machine, `${REPAIR}/fixdisk`, 'echo >>$GANETI_HA_ROOT/runs');
    assert.equal((await repair(machine, event, 'fixdisk')).state, 'refused');
    assert.equal(runs(machine), 0);
  });
}

onMachine('a repair that cannot be recorded first is not started', async (machine) => {
  script(machine, `${REPAIR}/fixdisk`, 'echo >>$GANETI_HA_ROOT/runs');
  machine.put('/var/lib/ganeti-ha', 'in the way');
  const refused = await repair(machine, 'e1', 'fixdisk');
  assert.match(
    refused.state === 'refused' ? refused.problem : '',
    /^fixdisk was not run: E.* Make .* writable\./,
  );
  assert.equal(runs(machine), 0);
});

onMachine('a damaged record counts as an interrupted repair', async (machine) => {
  script(machine, `${REPAIR}/fixdisk`, 'echo >>$GANETI_HA_ROOT/runs');
  machine.put(`${REPAIRS}/e1.json`, '');
  assert.deepEqual(await repair(machine, 'e1', 'fixdisk'), { state: 'interrupted' });
  assert.equal(runs(machine), 0);
});

onMachine('a new repair removes records that are older than 30 days', async (machine) => {
  script(machine, `${REPAIR}/fixdisk`, '');
  for (const [event, days] of Object.entries({ old: 31, young: 29 })) {
    machine.put(`${REPAIRS}/${event}.json`, '{}');
    const time = Date.now() / 1000 - days * 86_400;
    utimesSync(`${machine.root}${REPAIRS}/${event}.json`, time, time);
  }
  await repair(machine, 'new', 'fixdisk');
  assert.deepEqual(machine.env.files.list(REPAIRS), ['new.json', 'young.json']);
});
