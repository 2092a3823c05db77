// Tests the actions of fence_ganeti, with out-of-band programs that work, fail or give wrong answers.

import assert from 'node:assert/strict';
import { chmodSync, rmSync } from 'node:fs';
import { dirname } from 'node:path';
import type { Env } from '../../../src/env/env.ts';
import { fence } from '../../../src/fencing/fence.ts';
import { type FenceSettings, toFenceSettings } from '../../../src/fencing/parameters.ts';
import { smallConfig } from '../ganeti/config-data.ts';
import { DATA, type Machine } from '../ganeti/machine.ts';
import { onMachine } from '../ganeti/on-machine.ts';

const PROGRAM = '/etc/ganeti/oob';

const NODES = ['h1.lab.test', 'h2.lab.test', 'h3.lab.test'];

/** Asks a simulated BMC, which keeps its state in /power/NODE. It needs no connection to the nodes. */
const ASKS_BMC = `
echo "$GROUP $1 $2" >> "$GANETI_HA_ROOT/orders"
bmc=$GANETI_HA_ROOT/power/$2
[ -e "$bmc" ] || { echo "no BMC of $2" >&2; exit 1; }
case $1 in
  power-status) echo "{\\"powered\\": $(cat "$bmc")}" ;;
  power-off) echo false > "$bmc" ;;
  power-on) echo true > "$bmc" ;;
esac`;

/** GROUP is 0 if the program may connect to the nodes. */
const ASKS_NODE = `
[ "$GROUP" = 0 ] || { echo 'ssh: Connection refused' >&2; exit 255; }
${ASKS_BMC}`;

function script(machine: Machine, path: string, text: string, mode = 0o755): void {
  machine.put(path, `#!/bin/sh\n${text}\n`);
  chmodSync(machine.root + path, mode);
  chmodSync(dirname(machine.root + path), 0o755);
}

/** A master candidate of a cluster whose nodes are all on. This host is h1. */
function cluster(machine: Machine, program = ASKS_BMC): Env {
  const addresses = NODES.map((node, index) => `${node} 192.0.2.${index + 1}`);
  const files = {
    master_node: ['h3.lab.test'],
    node_list: NODES,
    master_candidates: NODES,
    offline_nodes: [],
    cluster_tags: [],
    master_ip: ['192.0.2.9'],
    node_primary_ips: addresses,
    node_secondary_ips: addresses,
  };
  for (const [name, lines] of Object.entries(files)) {
    machine.put(`${DATA}/ssconf_${name}`, lines.map((line) => `${line}\n`).join(''));
  }
  configure(machine, { cluster: PROGRAM });
  for (const node of NODES) machine.put(`/power/${node}`, 'true\n');
  script(machine, PROGRAM, program);
  script(machine, '/usr/sbin/nft', 'cat > "$GANETI_HA_ROOT/rules"');
  script(
    machine,
    '/usr/sbin/setpriv',
    'export GROUP=$2; shift 3; program=$GANETI_HA_ROOT$1; shift; exec "$program" "$@"',
  );
  return machine.withHost({ addresses: () => ['127.0.0.1', '192.0.2.1'] });
}

interface Programs {
  readonly cluster?: string;
  readonly group?: string;
  readonly node?: string;
}

/** `group` and `node` are set for h2 only. */
function configure(machine: Machine, { cluster: all = '', group, node }: Programs): void {
  const params = (program?: string) => ({ ndparams: program === undefined ? {} : { oob_program: program } });
  const nodes = NODES.map((name) => {
    const isSecond = name === 'h2.lab.test';
    return [name, { name, group: isSecond ? 'g2' : 'g1', ...params(isSecond ? node : undefined) }];
  });
  machine.put(
    `${DATA}/config.data`,
    JSON.stringify({
      ...smallConfig('h1.lab.test', Object.fromEntries(nodes), params(all)),
      nodegroups: { g1: { name: 'g1', ...params() }, g2: { name: 'g2', ...params(group) } },
    }),
  );
}

function settings(values: Readonly<Record<string, string>>): FenceSettings {
  const read = toFenceSettings({ power_timeout: '60', ...values });
  assert.ok(read.kind === 'ok', JSON.stringify(read));
  return read.value;
}

/** Returns an environment in which a sleep takes no real time, and uses up the whole power timeout. */
function withTimeEndingInSleep(env: Env): Env {
  let sleptMs = 0;
  const sleep = async (ms: number) => {
    sleptMs += ms * 60;
  };
  return { ...env, clock: { ...env.clock, sleep, monotonic: () => env.clock.monotonic() + sleptMs } };
}

onMachine('the out-of-band program switches a node off without the master', async (machine) => {
  const env = cluster(machine);
  const result = await fence(env, settings({ action: 'off', plug: 'H3' }));
  assert.deepEqual(result, { code: 0, text: 'h3.lab.test is off.' });
  assert.equal(machine.read('/power/h3.lab.test'), 'false\n');
  assert.equal(machine.read('/power/h2.lab.test'), 'true\n');
  assert.doesNotMatch(machine.read('/orders') ?? '', /^0 /m, 'no call may connect to the nodes');
  assert.match(
    machine.read('/rules') ?? '',
    /skgid \d+ ip daddr { 192\.0\.2\.1, 192\.0\.2\.2, 192\.0\.2\.3 }/,
  );
});

onMachine('a power-off without effect is a failure, also with exit code 0', async (machine) => {
  const env = cluster(machine, ASKS_BMC.replace('power-off)', 'power-off) exit 0;'));
  const monotonic = () => (machine.read('/orders')?.includes('power-status h3') ? 60_000 : 0);
  const result = await fence(
    { ...env, clock: { ...env.clock, monotonic } },
    settings({ action: 'off', plug: 'h3' }),
  );
  assert.equal(result.code, 1);
  assert.match(result.text, /^h3\.lab\.test may still be on\. After 60 s: it is still on$/);
});

onMachine('a refused power-off is told, also if the time ends during the last one', async (machine) => {
  const env = cluster(machine, ASKS_BMC.replace('power-off)', 'power-off) echo refused >&2; exit 1;'));
  const result = await fence(withTimeEndingInSleep(env), settings({ action: 'off', plug: 'h3' }));
  assert.match(result.text, /ended with code 1: refused$/);
});

onMachine('a node that is already off counts as fenced, also if power-off fails', async (machine) => {
  const env = cluster(machine, ASKS_BMC.replace('power-off)', 'power-off) exit 1;'));
  machine.put('/power/h3.lab.test', 'false\n');
  assert.equal((await fence(env, settings({ action: 'off', plug: 'h3' }))).code, 0);
});

onMachine('a reboot switches off, proves it, and switches on', async (machine) => {
  const result = await fence(cluster(machine), settings({ action: 'reboot', plug: 'h2.lab.test' }));
  assert.deepEqual(result, { code: 0, text: 'h2.lab.test was off and is on again.' });
  const orders = (machine.read('/orders') ?? '').match(/power-\w+(?= h2)/g);
  assert.deepEqual(orders, ['power-off', 'power-status', 'power-on', 'power-status']);
});

onMachine('status is 0 for on, 2 for off, and 1 if the BMC does not answer', async (machine) => {
  const env = cluster(machine);
  const status = async () => (await fence(env, settings({ action: 'status', plug: 'h2' }))).code;
  assert.equal(await status(), 0);
  machine.put('/power/h2.lab.test', 'false\n');
  assert.equal(await status(), 2);
  machine.put('/power/h2.lab.test', 'nonsense\n');
  assert.equal(await status(), 1);
});

onMachine('a program that asks the node itself is refused', async (machine) => {
  const env = withTimeEndingInSleep(cluster(machine, ASKS_NODE));
  for (const values of [{ action: 'monitor' }, { action: 'status', plug: 'h2' }]) {
    const { code, text } = await fence(env, settings(values));
    assert.equal(code, 1);
    assert.match(text, /^\/etc\/ganeti\/oob is no fencing: it works only if it can connect to the nodes/);
  }
  assert.equal((await fence(env, settings({ action: 'off', plug: 'h2' }))).code, 1);
  assert.equal(machine.read('/power/h2.lab.test'), 'true\n');
});

onMachine('a program that says "off" when nothing answers is refused', async (machine) => {
  const env = cluster(machine, `echo '{"powered": false}'`);
  for (const action of ['monitor', 'status', 'off', 'reboot']) {
    const { code, text } = await fence(env, settings({ action, plug: 'h2' }));
    assert.equal(code, 1, action);
    assert.match(text, /is no fencing: it says that no-such-node\.invalid is off/);
  }
  script(machine, PROGRAM, `case $2 in *.invalid) exit 1 ;; esac; echo '{"powered": false}'`);
  const { text } = await fence(env, settings({ action: 'off', plug: 'h2' }));
  assert.match(text, /it says that h1\.lab\.test is off, which is this host, and on/);
});

onMachine('one broken BMC does not keep Pacemaker from fencing the other nodes', async (machine) => {
  const warnings: string[] = [];
  const env = { ...cluster(machine), log: (_: string, text: string) => void warnings.push(text) };
  machine.put('/power/h2.lab.test', 'nonsense\n');
  const result = await fence(env, settings({ action: 'monitor' }));
  assert.deepEqual(result, { code: 0, text: '2 of 3 nodes can be fenced.' });
  assert.match(warnings.join(), /power-status h2\.lab\.test" must print/);
});

const LISTS: readonly (readonly [what: string, programs: Programs, list: string | undefined])[] = [
  ['the cluster', { cluster: PROGRAM }, 'h1.lab.test,h1\nh2.lab.test,h2\nh3.lab.test,h3'],
  ['a group', { group: PROGRAM }, 'h2.lab.test,h2'],
  ['a node', { group: '', node: PROGRAM }, 'h2.lab.test,h2'],
  ['the cluster, but not for a group', { cluster: PROGRAM, group: '' }, 'h1.lab.test,h1\nh3.lab.test,h3'],
  ['nothing', {}, undefined],
];

for (const [title, programs, list] of LISTS) {
  onMachine(`Pacemaker gets the nodes with a program that is set for ${title}`, async (machine) => {
    const env = cluster(machine);
    configure(machine, programs);
    const result = await fence(env, settings({ action: 'list' }));
    if (list === undefined) {
      assert.match(result.text, /^No node has an out-of-band program\. Run on the master: /);
    } else {
      assert.deepEqual(result, { code: 0, text: list });
    }
  });
}

onMachine('a host without the configuration fences only with a program of its own', async (machine) => {
  const env = cluster(machine);
  machine.put(`${DATA}/config.data`, '{');
  assert.match((await fence(env, settings({ action: 'list' }))).text, /config\.data has an unknown format/);
  rmSync(`${machine.root}${DATA}/config.data`);
  assert.match((await fence(env, settings({ action: 'list' }))).text, /^This host is not a master candidate/);
  const explicit = settings({ action: 'off', plug: 'h2', oob_program: PROGRAM });
  assert.equal((await fence(env, explicit)).code, 0);
});

onMachine('the program is not run if other users can change it or if nft fails', async (machine) => {
  const env = cluster(machine);
  const off = settings({ action: 'off', plug: 'h2' });
  chmodSync(machine.root + PROGRAM, 0o775);
  assert.match((await fence(env, off)).text, /only root may own and change/);
  assert.match((await fence(env, settings({ action: 'monitor' }))).text, /only root may own and change/);
  chmodSync(machine.root + PROGRAM, 0o755);
  script(machine, '/usr/sbin/nft', 'echo "Operation not supported" >&2; exit 1');
  assert.match((await fence(env, off)).text, /was not called: nft failed: Operation not supported/);
  assert.equal(machine.read('/orders'), undefined);
});

onMachine('an unknown or missing node is an error', async (machine) => {
  const env = cluster(machine);
  assert.match((await fence(env, settings({ action: 'off', plug: 'h9' }))).text, /^h9 is not a Ganeti node/);
  assert.match((await fence(env, settings({ action: 'off' }))).text, /^No node was given/);
  assert.equal(machine.read('/orders'), undefined);
});

onMachine('shunning is no fencing, by its name and by its answer', async (machine) => {
  const env = cluster(machine, `echo '{"powered": false, "shunning": true}'`);
  for (const program of [PROGRAM, '/usr/lib/ganeti-ha/ganeti-shun']) {
    const result = await fence(env, settings({ action: 'status', plug: 'h3', oob_program: program }));
    assert.equal(result.code, 1);
    assert.match(result.text, /is no fencing: a shunned node runs on/);
  }
});
