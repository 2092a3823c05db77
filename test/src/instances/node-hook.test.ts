// The hook that asks each QEMU of a node, against real sockets that speak QMP.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { CommandOutcome, Env } from '../../../src/env/env.ts';
import { encodeHookRequestAsEnv } from '../../../src/ganeti/hooks.ts';
import { handleGuestsHookRequest, reportLocalGuestProcesses } from '../../../src/instances/node-hook.ts';
import { formatDevice } from '../drbd/devices.ts';
import { scopedMachine } from '../ganeti/on-machine.ts';
import { answerQmp, formatQmp, KVM_DIR, type QmpScript, startQmp } from './qmp-server.ts';

const RUNS: QmpScript = (command, socket) => socket.write(answerQmp(command, 'running'));

const RUNNING = { name: 'web.lab.test', status: 'running', hasRuntime: false };

describe('the report of the guests of a node', () => {
  it('is empty on a node without KVM', async () => {
    assert.deepEqual(await reportLocalGuestProcesses(scopedMachine().env), {
      guests: [],
      userDown: [],
      poweredOff: [],
      exitsAtReboot: [],
    });
  });

  it('has the state of each QEMU, and asks nothing that changes it', async () => {
    const machine = scopedMachine();
    const commands = await startQmp(machine, 'web.lab.test', RUNS);
    await startQmp(machine, 'db.lab.test', (command, socket) =>
      socket.write(answerQmp(command, 'postmigrate', { status: 'completed', 'total-time': 9_120, ram: {} })),
    );
    machine.put(`${KVM_DIR}/conf/db.lab.test.runtime`, '[]');
    const { guests } = await reportLocalGuestProcesses(machine.env);
    assert.deepEqual(
      guests.toSorted((left, right) => left.name.localeCompare(right.name)),
      [
        {
          name: 'db.lab.test',
          status: 'postmigrate',
          migration: 'completed',
          transferMs: 9_120,
          hasRuntime: true,
        },
        RUNNING,
      ],
    );
    assert.deepEqual(commands, ['qmp_capabilities', 'query-migrate', 'query-status', 'query-blockstats']);
  });

  it('finds the used disk of an instance named like a property of all objects', async () => {
    const machine = scopedMachine();
    machine.put('/proc/7/fdinfo/3', 'flags:\t02\n');
    const files = {
      ...machine.env.files,
      list: (path: string) => (path === '/proc/7/fd' ? ['3'] : machine.env.files.list(path)),
      readLink: (path: string) => (path === '/proc/7/fd/3' ? '/srv/constructor/disk0' : undefined),
    };
    const vars = encodeHookRequestAsEnv({
      kind: 'find-used-disks',
      disks: { constructor: ['/srv/constructor/disk0'] },
    });
    assert.deepEqual(await handleGuestsHookRequest({ ...machine.env, files, vars }), {
      used: ['constructor'],
    });
  });

  it('has the pid of a QEMU', async () => {
    const machine = scopedMachine();
    await startQmp(machine, 'web.lab.test', RUNS);
    machine.put(`${KVM_DIR}/pid/web.lab.test`, '4711\n');
    assert.deepEqual((await reportLocalGuestProcesses(machine.env)).guests, [{ ...RUNNING, pid: 4711 }]);
  });

  it('does not wait for a QEMU whose process is stopped', async () => {
    const machine = scopedMachine();
    const commands = await startQmp(machine, 'web.lab.test', RUNS);
    machine.put(`${KVM_DIR}/pid/web.lab.test`, '4711\n');
    machine.put('/proc/4711/stat', '4711 (qemu-system-x86) T 1 4710\n');
    assert.deepEqual((await reportLocalGuestProcesses(machine.env)).guests, []);
    assert.deepEqual(commands, []);
  });

  it('names the instances that their users have shut down', async () => {
    const machine = scopedMachine();
    for (const file of ['web.lab.test.shutdown', 'db.lab.test.monitor']) {
      machine.put(`${KVM_DIR}/ctrl/${file}`, '');
    }
    assert.deepEqual(await reportLocalGuestProcesses(machine.env), {
      guests: [],
      userDown: ['web.lab.test'],
      poweredOff: [],
      exitsAtReboot: [],
    });
  });

  it('names the guests whose QEMU may have ended because they rebooted', async () => {
    const machine = scopedMachine();
    for (const [name, option] of Object.entries({ web: '-no-reboot', db: '-daemonize' })) {
      machine.put(`${KVM_DIR}/conf/${name}.runtime`, JSON.stringify([['kvm', option], [], {}]));
      machine.put(`/var/log/ganeti/kvm/${name}.log`, '');
    }
    const { poweredOff, exitsAtReboot } = await reportLocalGuestProcesses(machine.env);
    assert.deepEqual([poweredOff.toSorted(), exitsAtReboot], [['db', 'web'], ['web']]);
  });

  /** Returns the report, and the commands that were run. `stored`: what the metadata of minor 3 say. */
  async function reportCopies(kind: string, stored: string, procDrbd = '') {
    const machine = scopedMachine();
    machine.put('/proc/drbd', procDrbd);
    const commands: string[] = [];
    const run: Env['run'] = async ({ program, args }) => {
      commands.push([program, ...args].join(' '));
      return { kind: 'exited', code: 0, stdout: `${stored}\n`, stderr: '', durationMs: 1 };
    };
    const vars = encodeHookRequestAsEnv({
      kind,
      copies: [
        { minor: 3, metaVolume: 'xenvg/a.disk0_meta' },
        { minor: 4, metaVolume: '../etc/passwd' },
      ],
    });
    return { ...(await handleGuestsHookRequest({ ...machine.env, run, vars })), commands };
  }

  const DRBDMETA = 'drbdmeta --force 3 v08 /dev/xenvg/a.disk0_meta flex-external';

  for (const [stored, word, incomplete, outdated] of [
    ['Inconsistent', 'incomplete', [3], []],
    ['Inconsistent/DUnknown', 'incomplete', [3], []],
    ['Outdated', 'outdated', [], [3]],
    ['Consistent', 'whole', [], []],
    ['UpToDate/Outdated', 'whole', [], []],
  ] as const) {
    it(`calls a copy ${word} whose metadata say ${stored}`, async () => {
      const commands = [`${DRBDMETA} dstate`];
      const expected = { incomplete, outdated, commands };
      assert.deepEqual(await reportCopies('inspect-copies', stored), expected);
    });
  }

  it('does nothing for a request that it does not know', async () => {
    assert.deepEqual(await reportCopies('wipe-copies', 'Outdated'), { commands: [] });
  });

  const ACCEPT = `${DRBDMETA} set-gi ::::1:1`;

  for (const [title, stored, procDrbd, changes] of [
    ['accepts an outdated copy without a device', 'Outdated', '', [ACCEPT]],
    [
      'takes the device of an outdated copy down before it accepts it',
      '',
      ' 3: cs:WFConnection ro:Secondary/Unknown ds:Outdated/DUnknown C r-----',
      ['drbdsetup down resource3', ACCEPT],
    ],
    ['never accepts an incomplete copy', 'Inconsistent', '', []],
    [
      'never accepts a copy that has reached its peer',
      '',
      ' 3: cs:WFBitMapT ro:Secondary/Primary ds:Outdated/UpToDate C r-----',
      [],
    ],
  ] as const) {
    it(title, async () => {
      const { commands } = await reportCopies('accept-outdated', stored, procDrbd);
      assert.deepEqual(
        commands.filter((command) => !command.endsWith(' dstate')),
        changes,
      );
    });
  }

  for (const [title, stored, state, changes] of [
    ['marks a replaced copy without a device', 'UpToDate', undefined, [`${DRBDMETA} outdate`]],
    ['marks the device of a replaced copy', '', 'waiting', ['drbdsetup outdate 3']],
    ['does not mark a copy twice', 'Outdated', undefined, []],
    ['does not mark a copy that is in use', '', 'alone', []],
    ['does not mark a copy that has reached its peer', '', 'secondary', []],
  ] as const) {
    it(title, async () => {
      const { commands } = await reportCopies('mark-outdated', stored, state && formatDevice(state, 3));
      assert.deepEqual(
        commands.filter((command) => !command.endsWith(' dstate')),
        changes,
      );
    });
  }

  it('ignores events and other lines between the answers', async () => {
    const machine = scopedMachine();
    await startQmp(machine, 'web.lab.test', (command, socket) => {
      socket.write(`${formatQmp({ event: 'MIGRATION', data: { status: 'active' } })}no JSON\n`);
      RUNS(command, socket);
    });
    assert.deepEqual((await reportLocalGuestProcesses(machine.env)).guests, [RUNNING]);
  });

  it('joins an answer that arrives in pieces', async () => {
    const machine = scopedMachine();
    await startQmp(machine, 'web.lab.test', (command, socket) => {
      if (command === 'query-blockstats') return;
      if (command !== 'query-status') return RUNS(command, socket);
      const answer = answerQmp(command, 'running') + answerQmp('query-blockstats', 'running');
      socket.write(answer.slice(0, 20));
      setTimeout(() => socket.write(answer.slice(20)), 20);
    });
    assert.deepEqual((await reportLocalGuestProcesses(machine.env)).guests, [RUNNING]);
  });
});

describe('the order to wake a guest', () => {
  for (const status of ['paused', 'postmigrate', 'io-error', 'prelaunch']) {
    const isWoken = status === 'paused';
    it(`${isWoken ? 'wakes' : 'does not wake'} a QEMU with the status ${status}`, async () => {
      const machine = scopedMachine();
      let now = status;
      await startQmp(machine, 'web.lab.test', (command, socket) => {
        if (command === 'cont') now = 'running';
        socket.write(answerQmp(command, now));
      });
      const vars = encodeHookRequestAsEnv({ kind: 'wake-guest', instance: 'web.lab.test' });
      assert.deepEqual(await handleGuestsHookRequest({ ...machine.env, vars }), { isRunning: isWoken });
    });
  }
});

/** The hook's three seconds pass this much faster, unless a QEMU sends something. */
function withShortWaits(env: Env): Env {
  const connectUnix: Env['net']['connectUnix'] = async (path, timeoutMs) => {
    const connected = await env.net.connectUnix(path, timeoutMs);
    if (connected.kind === 'failed') return connected;
    const read = (waitMs: number) => connected.value.read(waitMs / 10);
    return { kind: 'ok', value: { ...connected.value, read } };
  };
  return { ...env, net: { ...env.net, connectUnix } };
}

const FAULTS: Readonly<Record<string, QmpScript>> = {
  hangs: () => {},
  'closes the connection': (_, socket) => socket.end(),
  'answers with garbage': (_, socket) => socket.end('\x00\xff{"return"\n[]\nnull\n{"return":7}\n'),
  'answers only after a megabyte of other output': (command, socket) =>
    socket.write(`${'x'.repeat(1_000_000)}\n${answerQmp(command, 'running')}`),
};

const INVALID_ANSWERS: Readonly<Record<string, QmpScript>> = {
  'has a status that is no word': (command, socket) => socket.write(answerQmp(command, 'running\n<script>')),
  'answers 1e999': (command, socket) =>
    socket.write(answerQmp(command, 'running', { 'total-time': 4711 }).replace('4711', '1e999')),
  'refuses a command': (command, socket) => {
    if (command === 'query-migrate') {
      socket.write(formatQmp({ error: { class: 'GenericError', desc: 'no' } }));
    } else {
      RUNS(command, socket);
    }
  },
};

describe('only the name of a QEMU is reported, and the state of the others, if it', () => {
  for (const [fault, script] of Object.entries(INVALID_ANSWERS)) {
    it(fault, async () => {
      const machine = scopedMachine();
      await startQmp(machine, 'bad.lab.test', script);
      await startQmp(machine, 'web.lab.test', RUNS);
      const { guests } = await reportLocalGuestProcesses(withShortWaits(machine.env));
      assert.deepEqual(guests, [{ name: 'bad.lab.test' }, RUNNING]);
    });
  }
});

describe('a QEMU is left out, and the others are reported, if it', () => {
  for (const [fault, script] of Object.entries(FAULTS)) {
    it(fault, async () => {
      const machine = scopedMachine();
      await startQmp(machine, 'bad.lab.test', script);
      await startQmp(machine, 'web.lab.test', RUNS);
      assert.deepEqual((await reportLocalGuestProcesses(withShortWaits(machine.env))).guests, [RUNNING]);
    });
  }

  it('is dead and has left its file behind', async () => {
    const machine = scopedMachine();
    machine.put(`${KVM_DIR}/ctrl/bad.lab.test.qmp`, '');
    await startQmp(machine, 'web.lab.test', RUNS);
    assert.deepEqual((await reportLocalGuestProcesses(machine.env)).guests, [RUNNING]);
  });
});

describe('the hook gives up on a QEMU that', () => {
  it('sends without end, long before the memory is full', async () => {
    const machine = scopedMachine();
    let sent = 0;
    await startQmp(machine, 'bad.lab.test', (_, socket) => {
      const flood = (): void => {
        do {
          sent += 65_536;
        } while (socket.writable && socket.write('x'.repeat(65_536)));
        socket.once('drain', flood);
      };
      flood();
    });
    assert.deepEqual((await reportLocalGuestProcesses(machine.env)).guests, []);
    assert.ok(sent < 4 * 1024 * 1024, `${sent} bytes were taken`);
  });

  it('sends only events for three seconds', async () => {
    const machine = scopedMachine();
    let nowMs = 0;
    await startQmp(machine, 'bad.lab.test', (command, socket) => {
      if (command !== 'query-status') return;
      const timer = setInterval(() => {
        nowMs += 1_000;
        socket.write(formatQmp({ event: 'RTC_CHANGE' }));
      }, 5);
      socket.on('close', () => clearInterval(timer));
    });
    const env = { ...machine.env, clock: { ...machine.env.clock, monotonic: () => nowMs } };
    assert.deepEqual((await reportLocalGuestProcesses(env)).guests, []);
    assert.ok(nowMs < 10_000, `it waited for ${nowMs} ms`);
  });
});

describe('the transfers to dead nodes', () => {
  const ONE_CLOSED = { kind: 'exited', code: 0, stdout: 'ESTAB 0 0\n', stderr: '', durationMs: 1 } as const;

  async function close(addresses: readonly unknown[], port: unknown, outcome: CommandOutcome = ONE_CLOSED) {
    const commands: string[] = [];
    const env: Env = {
      ...scopedMachine().withHost({ addresses: () => ['192.0.2.11'] }),
      vars: encodeHookRequestAsEnv({ kind: 'close-transfers', addresses, port }),
      run: async ({ program, args }) => {
        commands.push([program, ...args].join(' '));
        return outcome;
      },
    };
    return { closed: await handleGuestsHookRequest(env), commands };
  }

  it('are closed by address and port', async () => {
    assert.deepEqual(await close(['192.0.2.12', '192.0.2.13'], 8102), {
      closed: { kind: 'ended', count: 2 },
      commands: [12, 13].map(
        (host) => `ss --kill --tcp --numeric --no-header dst 192.0.2.${host} dport = 8102`,
      ),
    });
  });

  it('stay open if the kernel cannot close them, and the report says why', async () => {
    const refused = { ...ONE_CLOSED, stderr: 'SOCK_DESTROY answers: Operation not supported' };
    assert.match(
      JSON.stringify((await close(['192.0.2.12'], 8102, refused)).closed),
      /Operation not supported/,
    );
  });

  it('are not touched for anything but the address of another node', async () => {
    for (const dead of [
      undefined,
      '',
      ' ',
      '*',
      '0.0.0.0/0',
      '192.0.2.11',
      '--kill',
      'h2.lab.test',
      '$(id)',
    ]) {
      assert.deepEqual((await close([dead], 8102)).commands, [], String(dead));
    }
  });

  it('are not touched for anything but one port', async () => {
    for (const port of [undefined, '', 0, -1, 81.5, '8102 or dport = 22', '8102\n', '1e3', ':ssh']) {
      assert.deepEqual((await close(['192.0.2.12'], port)).commands, [], String(port));
    }
  });
});
