// The benchmark of the two waits that ganeti-ha adds to the work of others: the gate, and `fence_ganeti_wait`.

import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import { makePackage } from '../../packaging/deb/package.ts';
import { INSTANCES_NEEDING_START_CHECK_FILE, MASTER_STARTED_MARKER_FILE } from '../../src/env/paths.ts';
import { NODED_PORT } from '../../src/ganeti/noded.ts';
import { startProgram } from '../programs/agent-run.ts';
import { makeWorld, TEST_PROCESS, type World } from '../programs/world.ts';
import { formatMedian, median } from './measure.ts';

const PROJECT = join(import.meta.dirname, '../..');
const BINARY = '/usr/lib/ganeti-ha/ganeti-ha';
const ROUNDS = 21;

/** The shortest time for which a silent node is asked: see src/cluster/delay-fencing.ts. */
const PROBE_MS = 200;

interface WaitCase {
  readonly title: string;
  readonly budgetMs: number;
  /** Runs the program once, and returns its time. Throws if it did something else than the title says. */
  measure(): Promise<number>;
}

/**
 * `npm run bench -- waits`: runs the real scripts and the compiled binary on a simulated host, without root. Exit code 1
 * if a median misses its budget twice in a row.
 */
export async function benchWaits(): Promise<number> {
  await makePackage();
  const world = await makeWorld({ size: 4 });
  try {
    const cases = [...prepareGate(world), ...(await prepareFencing(world))];
    const isWithin = (await measureAll(cases)) || (await measureAll(cases));
    console.log(
      `\n${isWithin ? 'within' : 'NOT within'} the budget for the gate and the wait before a fencing`,
    );
    return isWithin ? 0 : 1;
  } finally {
    await world.close();
  }
}

async function measureAll(cases: readonly WaitCase[]): Promise<boolean> {
  let isWithin = true;
  console.log(`\nmilliseconds: median (range) of ${ROUNDS} runs`);
  for (const { title, budgetMs, measure } of cases) {
    const times: number[] = [];
    for (let round = 0; round < ROUNDS; round++) times.push(await measure());
    console.log(`${title.padEnd(50)}${formatMedian(times).padEnd(28)}budget ${budgetMs}`);
    isWithin &&= median(times) <= budgetMs;
  }
  return isWithin;
}

/** Runs a script of the package with the folder of the world in place of `/`, and with `binary` in place of ours. */
async function timeScript(
  world: World,
  name: string,
  binary: string,
  vars: NodeJS.ProcessEnv,
  input = '',
): Promise<number> {
  const text = readFileSync(join(PROJECT, 'agents', name), 'utf8')
    .replaceAll(/([ =])\/(run|var)\//g, `$1${world.root}/$2/`)
    .replace(BINARY, binary);
  const env = { ...vars, GANETI_HA_ROOT: world.root, PATH: `${world.root}/bench:/usr/bin:/bin` };
  world.put('/bench/script', text, 0o755);
  const beganMs = performance.now();
  const { child, output, ended } = startProgram([`${world.root}/bench/script`], env);
  child.stdin.on('error', () => {}).end(input);
  const code = await ended;
  if (code !== 0 || output.stderr !== '') {
    throw new Error(`${name}: exit code ${code}; it said: ${output.stderr}`);
  }
  return performance.now() - beganMs;
}

/** Prepares a busy master of a large cluster, on which one of 20 jobs starts an instance that is not in doubt. */
function prepareGate(world: World): readonly WaitCase[] {
  world.put(MASTER_STARTED_MARKER_FILE, '');
  world.put('/proc/uptime', '1000.00 0.00\n');
  const doubts = Array.from({ length: 1_000 }, (_, index) => `doubt other${index}\n`).join('');
  world.put(INSTANCES_NEEDING_START_CHECK_FILE, `${TEST_PROCESS.trim()} 1000\n${doubts}`);
  for (let id = 1; id <= 20; id++) {
    const input = {
      OP_ID: 'OP_INSTANCE_STARTUP',
      instance_name: id === 1 ? 'web' : `other${id}`,
      reason: ['only-if:instance-up'],
    };
    world.put(`/var/lib/ganeti/queue/job-${id}`, JSON.stringify({ ops: [{ input, status: 'running' }] }));
    world.put(`/var/run/ganeti/livelocks/job_${String(id).padStart(6, '0')}_1798158000`, '');
  }
  const gateCase = (title: string, status: string): WaitCase => ({
    title,
    budgetMs: 100,
    measure: () =>
      timeScript(world, 'hooks/instance-hook', join(PROJECT, 'build/root', BINARY), {
        GANETI_OP_CODE: 'OP_INSTANCE_STARTUP',
        GANETI_INSTANCE_NAME: 'web',
        GANETI_INSTANCE_PRIMARY: 'h2.lab.test',
        GANETI_INSTANCE_STATUS: status,
        GANETI_DATA_DIR: `${world.root}/var/lib/ganeti`,
      }),
  });
  return [
    gateCase('gate: start of a crashed instance', 'up'),
    gateCase('gate: start of a stopped instance', 'down'),
  ];
}

/** Stopped, it accepts no connection. Once its queue is full, Linux drops all further ones, as a dead host does. */
const DEAF_SERVER = `require('node:net').createServer().listen({ host: process.argv[1], port: ${NODED_PORT}, backlog: 1 }, () => {
  console.log('listens');
  process.kill(process.pid, 'SIGSTOP');
})`;

/** h3 is dead. The kernel of h4 still accepts connections, but nothing answers them. */
async function prepareFencing(world: World): Promise<readonly WaitCase[]> {
  const silent = ['h3', 'h4'];
  world.pacemaker({
    nodes: silent.map((name) => ({ name, online: false, unclean: true, expectedUp: true })),
    fencings: silent.map((target) => ({ target, status: 'pending' })),
    masterOn: 'h1',
  });
  const levels = silent.map((node) => `<fencing-level target="${node}" devices="ganeti-wait-1,bmc"/>`);
  world.put('/bench/cibadmin', `#!/bin/sh\necho '${levels.join('\n')}'\n`, 0o755);
  const deaf = startProgram([process.execPath, '-e', DEAF_SERVER, world.address('h3')], {}).child;
  world.atEnd(() => deaf.kill('SIGKILL'));
  await once(deaf.stdout, 'data');
  for (let count = 0; count < 3; count++) {
    const socket = connect(NODED_PORT, world.address('h3')).on('error', () => {});
    world.atEnd(() => socket.destroy());
  }
  await world.listen(createServer(), 'h4', NODED_PORT);
  const fencingCase = (title: string, node: string): WaitCase => ({
    title,
    budgetMs: 1_000,
    measure: async () => {
      const input = `action=off\nnodename=${node}\nlevel=1\n`;
      const ms = await timeScript(
        world,
        'fencing/fence_ganeti_wait',
        join(PROJECT, 'build/root', BINARY),
        {},
        input,
      );
      if (ms < PROBE_MS) {
        throw new Error(`${title}: it did not wait for ${node}, so something else was measured`);
      }
      return ms;
    },
  });
  return [
    fencingCase('fence_ganeti_wait: a node that is dead', 'h3'),
    fencingCase('fence_ganeti_wait: only its kernel answers', 'h4'),
  ];
}
