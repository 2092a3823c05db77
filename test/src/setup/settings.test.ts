// The configuration file: what options change in it, its mistakes, its secrets, and which node has the newest one.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { defineSetupCommand } from '../../../src/cli/setup-options.ts';
import {
  BMC_PASSWORD_FILE,
  FENCE_OPTIONS_FILE,
  LAST_APPLIED_SETUP_FILE,
  SETUP_YAML_FILE,
} from '../../../src/env/paths.ts';
import { listNotificationTargets } from '../../../src/setup/settings.ts';
import { FIRST_LINE, Site } from './sites.ts';

const BY_HAND = `# Managed by the team
fencing:
  devices:
    - user: admin # ticket 7
      agent: ipmilan
      nodes:
        h1.lab.test: b1
        h2: b2 # the old one
        h3: b3
`;

describe('the configuration file', () => {
  it('has the options of the first run on all nodes, and a second run changes nothing', async (t) => {
    const site = new Site(t);
    await site.setUp(
      `${FIRST_LINE} --set fencing.devices.0.options.cipher=3 --set fencing.watchdog=false --notify mailto:ops@example.org`,
    );
    assert.equal(
      site.read('h3', SETUP_YAML_FILE)?.replaceAll(/^#.*\n+/gm, ''),
      `mode: armed
fencing:
  devices:
    - agent: ipmilan
      user: admin
      password-file: /root/bmc
      nodes:
        h1: b1
        h2: b2
        h3: b3
      options:
        cipher: 3
  watchdog: false
notifications:
  receivers:
    - mailto:ops@example.org
repairs:
  policy: failover
`,
    );
    for (const line of ['', FIRST_LINE, '--nodes-only']) assert.deepEqual((await site.setUp(line)).steps, []);
  });

  it('keeps its comments, its order and all other entries when an option changes one', async (t) => {
    const site = new Site(t);
    site.write('h1', SETUP_YAML_FILE, BY_HAND);
    await site.setUp('--user root --bmc h1=c1,h2=c2 --set corosync.token=4000');
    const wanted = BY_HAND.replace('admin', 'root').replace('b1', 'c1').replace('b2', 'c2');
    assert.equal(
      site.read('h2', SETUP_YAML_FILE),
      `${wanted}corosync:\n  token: 4000\nrepairs:\n  policy: failover\n`,
    );
  });

  it('loses an entry or a pair by an empty value', async (t) => {
    const site = new Site(t);
    site.write('h1', SETUP_YAML_FILE, `${BY_HAND}      options: {cipher: 3}\n`);
    const { entries } = await site.setUp("--user '' --bmc h3= --set fencing.devices.0.options.cipher=");
    assert.deepEqual(entries.devices, [{ agent: 'ipmilan', nodes: { 'h1.lab.test': 'b1', h2: 'b2' } }]);
    assert.match(site.read('h1', SETUP_YAML_FILE) ?? '', /^# Managed by the team\n/);
  });

  it('has one line for a node that is not in Ganeti, under its short or its full name', async (t) => {
    const site = new Site(t);
    const { entries } = await site.setUp(FIRST_LINE);
    await site.setUp('--bmc h4=b4');
    assert.deepEqual((await site.setUp('--bmc h4.lab.test=c4')).entries.devices[0]?.nodes, {
      ...entries.devices[0]?.nodes,
      h4: 'c4',
    });
    assert.deepEqual((await site.setUp('--bmc h4.lab.test=')).entries, entries);
  });

  it('keeps each byte that a tool has written, and only goes to nodes that have another one', async (t) => {
    const site = new Site(t);
    const text = '---\nfencing:\n    watchdog:    false\nbalance: {enabled: True}\nrepairs: {policy: none}';
    for (const host of ['h1', 'h2']) site.write(host, SETUP_YAML_FILE, text);
    const { steps, entries } = await site.setUp('--set fencing.watchdog=false');
    assert.deepEqual(entries, {
      devices: [],
      'fencing.watchdog': 'false',
      'balance.enabled': 'true',
      'repairs.policy': 'none',
    });
    assert.deepEqual(steps[0], {
      text: `copy ${SETUP_YAML_FILE}`,
      nodes: ['h3.lab.test'],
      copy: SETUP_YAML_FILE,
    });
    assert.equal(site.read('h3', SETUP_YAML_FILE), text);
  });

  it('keeps the items of a list that is extended, also adopted ones', async (t) => {
    const site = new Site(t);
    site.tags = ['ocf:check:accept:dns'];
    const line = '--set accept+=bmc-only --set accept+=single-link';
    assert.deepEqual((await site.setUp(line)).entries.accept, ['dns', 'bmc-only', 'single-link']);
    assert.deepEqual((await site.setUp(line)).steps, []);
  });

  it('gets a second device, and loses it as a whole', async (t) => {
    const site = new Site(t);
    const { entries } = await site.setUp(FIRST_LINE);
    const added = await site.setUp(
      '--set fencing.devices.1.agent=apc --set fencing.devices.1.nodes.h1=a/010',
    );
    assert.deepEqual(added.entries.devices[1], { agent: 'apc', nodes: { h1: 'a/010' } });
    assert.deepEqual((await site.setUp('--set fencing.devices.1=')).entries, entries);
  });
});

describe('a mistake names its line:', () => {
  for (const [title, more, message] of [
    ['a broken syntax', 'accept: [dns\n', /line 1[01]: /],
    ['a misspelled key', 'corosync:\n  tokn: 4000\n', /line 11: corosync.tokn: .*mean corosync.token\?/],
    ['a key outside its group', 'watchdog: true\n', /line 10: watchdog: .*mean fencing.watchdog\?/],
    ['a key like no other', 'constructor: a\n', /line 10: constructor: unknown key \(see /],
    ['a key with its group in one word', 'web.port: 0\n', /line 10: web.port: must be indented/],
    ['a key that comes twice', '      user: root\n', /line 10: \S+user: this key appears earlier/],
    ['a key without a value', 'mode:\n', /line 10: mode: must be observe or armed/],
    ['a value in place of a group', 'repairs: false\n', /line 10: repairs: must contain lines/],
    ['a number out of range', 'corosync: {members: 2}\n', /line 10: .* a number from 3 to 32/],
    ['a word in place of true', '  watchdog: perhaps\n', /line 10: .* must be true or false/],
    ['each of two mistakes', 'repairs: {policy: all}\nmode: on\n', /line 10: .*failover.*\n.*line 11: mode/],
    ['an address with a command', '        h4: b4;reboot\n', /line 10: .* must be ADDRESS/],
    ['one node under two names', '        h1: b4\n', /line 10: .* h1 and h1.lab.test are the same node/],
    ['a login without a BMC', '      node-users: {h2: a, h4: b}\n', /line 10: .* h4 is not a node/],
    ['a second device without a plug', '    - {agent: apc, nodes: {h1: a}}\n', /line 10: .*\/PLUG$/],
    ['a third device', '    - agent: a\n    - agent: b\n', /line 3: .* at most 2 devices/],
    ['an option that switches', '      options: {action: off}\n', /line 10: .*could switch/],
    ['a password', '      options: {password: SECRET}\n', /line 10: .* password may be a secret/],
    ['a webhook', 'notifications:\n  receivers:\n    - https://a/SECRET\n', /line 12: .*secret URL/],
    ['a value for Ansible alone', 'mode: !vault SECRET\n', /line 10: /],
    ['a relative path', '      password-file: bmc\n', /line 10: .* an absolute path/],
    ['a file that was never read', '      password-file: /root/bnc\n', /line 10: .*bnc cannot be read/],
  ] as const) {
    it(title, async (t) => {
      const site = new Site(t);
      await site.setUp(FIRST_LINE);
      site.write('h1', SETUP_YAML_FILE, BY_HAND + more);
      const refusal = await site.refusal();
      assert.match(refusal, message);
      assert.ok(refusal.startsWith(SETUP_YAML_FILE) && !refusal.includes('SECRET'), refusal);
    });
  }
});

describe('setup refuses an option that could have no effect:', () => {
  for (const [line, message] of [
    ['--password-file /root/bmc', /agent: is required. Add: --fence AGENT$/],
    ['--set fencing.devices.1.agent=apc', /^fencing.devices.0/],
    ['--set web.port=http', /^web.port: must be a number/],
  ] as const) {
    it(line, async (t) => assert.match(await new Site(t).refusal(line), message));
  }

  const parse = (...words: readonly string[]) =>
    defineSetupCommand()
      .exitOverride()
      .configureOutput({ writeErr: () => {} })
      .parse(words, { from: 'user' });

  it('beside --undo', () => {
    for (const option of ['--mode=armed', '--user=a', '--bmc=h1=a', '--set=web.port=0']) {
      assert.throws(() => parse('--undo', option), /cannot be used with/, option);
    }
  });

  it('an unknown key, also to remove it', () => {
    assert.throws(() => parse('--set', 'web.prot='), /did you mean web.port/);
    assert.throws(
      () => parse('--set', 'fencing.devices.options.cipher=3'),
      /mean fencing.devices.0.options.cipher/,
    );
  });
});

describe('a secret', () => {
  it('is only in files for root, also that of a webhook or of an option', async (t) => {
    const site = new Site(t);
    site.write('h1', '/root/options', 'api_key=second-secret\n');
    const url = 'https://chat.example.org/third-secret';
    const { copies } = await site.setUp(
      `${FIRST_LINE} --set fencing.devices.0.options-file=/root/options --notify ${url}`,
    );
    for (const path of [SETUP_YAML_FILE, LAST_APPLIED_SETUP_FILE]) {
      assert.doesNotMatch(site.read('h2', path) ?? '-secret', /-secret/);
    }
    assert.deepEqual(
      [...copies.keys()].map((path) => site.modeOf('h2', path)),
      [0o644, 0o600, 0o600, 0o600],
    );
    site.master = 'h2';
    assert.deepEqual(listNotificationTargets(await site.setUp()), [url]);
    await site.setUp('--notify=');
    assert.equal(site.read('h3', [...copies.keys()].at(-1) ?? ''), undefined);
  });

  it('is read again in each run, and a new one is marked for a trial', async (t) => {
    const site = new Site(t);
    await site.setUp(FIRST_LINE);
    site.write('h1', '/root/bmc', 'new');
    assert.deepEqual((await site.setUp()).changed, [BMC_PASSWORD_FILE]);
    assert.equal(site.read('h3', BMC_PASSWORD_FILE), 'new\n');
  });

  it('comes from its copy if only the former master has the file, but not if an option names that', async (t) => {
    const site = new Site(t);
    await site.setUp(FIRST_LINE);
    site.master = 'h2';
    assert.deepEqual((await site.setUp()).steps, []);
    assert.match(
      await site.refusal('--password-file /root/bmc'),
      /^fencing.devices.0.password-file: \S+ cannot be read/,
    );
  });

  it('of one BMC goes with its entry, and one that a person has put there stays', async (t) => {
    const site = new Site(t);
    site.write('h1', '/root/own', 'own');
    site.write('h1', `${BMC_PASSWORD_FILE}.b3`, 'by hand');
    await site.setUp(`${FIRST_LINE} --set fencing.devices.0.node-password-files.h2=/root/own`);
    assert.equal(site.read('h3', `${BMC_PASSWORD_FILE}.b2`), 'own\n');
    assert.ok(
      (await site.setUp('--set fencing.devices.0.node-password-files.h2=')).changed.includes(
        `${BMC_PASSWORD_FILE}.b2`,
      ),
    );
    assert.equal(site.read('h3', `${BMC_PASSWORD_FILE}.b2`), undefined);
    assert.equal(site.read('h3', `${BMC_PASSWORD_FILE}.b3`), 'by hand');
  });
});

describe('an outdated file on a new master replaces a newer secret only on request:', () => {
  for (const [option, start] of [
    ['--notify file:', 'https://chat.example.org/'],
    ['--password-file ', ''],
    ['--set fencing.devices.0.node-password-files.h2=', ''],
    ['--set fencing.devices.0.options-file=', 'token='],
  ] as const) {
    it(`${option}FILE`, async (t) => {
      const site = new Site(t);
      const file = '/root/secret';
      const apply = async (line = '') =>
        [...(await site.setUp(line)).copies.values()].find(({ source }) => source === file)?.content;
      site.writeOld('h1', file, `${start}new`);
      await site.setUp(`${FIRST_LINE} ${option}${file}`);
      assert.deepEqual((await site.setUp()).steps, [], 'an old file with the same secret is accepted');

      site.master = 'h2';
      site.writeOld('h2', file, `${start}old`);
      const addReceiver = '--set notifications.receivers+=mailto:ops';
      for (const line of ['', addReceiver]) {
        assert.match(await site.refusal(line), /secret differs .* delete it.* touch \/root\/secret$/);
      }
      assert.equal(await apply('--mode observe'), `${start}new\n`, 'disarming keeps the secret in use');
      assert.match(await site.refusal('--mode armed'), /secret differs/);
      site.remove('h2', file);
      assert.equal(await apply(addReceiver), `${start}new\n`);

      site.writeOld('h2', file, `${start}named`);
      assert.equal(await apply(option + file), `${start}named\n`);
      site.write('h2', file, `${start}touched`);
      assert.equal(await apply(), `${start}touched\n`);
    });
  }
});

describe('a master that was down during a setup', () => {
  async function missSetup(site: Site): Promise<void> {
    await site.setUp(FIRST_LINE);
    site.down = ['h3'];
    site.write('h1', '/root/bmc', 'new');
    await site.setUp('--user root');
    [site.down, site.master] = [[], 'h3'];
  }

  it('takes the file and the password of the others, and does not undo that setup', async (t) => {
    const site = new Site(t);
    await missSetup(site);
    const { entries, outline } = await site.setUp();
    assert.equal(entries.devices[0]?.user, 'root');
    assert.match(outline[0] ?? '', /^take the settings of h1/);
    assert.equal(site.read('h3', BMC_PASSWORD_FILE), 'new\n');
    assert.deepEqual((await site.setUp()).steps, []);
  });

  it('refuses if its old file was edited, until another node has the same one', async (t) => {
    const site = new Site(t);
    await missSetup(site);
    site.write('h3', SETUP_YAML_FILE, BY_HAND);
    assert.match(await site.refusal(), /^h3.lab.test has missed a setup, and its \S+ was edited/);
    site.write('h1', SETUP_YAML_FILE, BY_HAND);
    assert.equal((await site.setUp()).entries.devices[0]?.user, 'admin');
  });
});

it('a node that is no master candidate supplies no settings, whatever time it claims', async (t) => {
  const site = new Site(t);
  const { entries, record } = await site.setUp(FIRST_LINE);
  site.write('h3', SETUP_YAML_FILE, BY_HAND.replace('admin', 'intruder'));
  site.write('h3', BMC_PASSWORD_FILE, 'forged');
  site.write('h3', LAST_APPLIED_SETUP_FILE, JSON.stringify({ ...record, timeMs: 9_000 }));
  const again = await site.setUp();
  assert.deepEqual(again.entries, entries);
  assert.match(again.outline.join('\n'), /^replace newer settings .* on h3.lab.test$/m);
  for (const host of ['h1', 'h3']) assert.equal(site.read(host, BMC_PASSWORD_FILE), 'first-secret\n');
  assert.deepEqual((await site.setUp()).steps, []);
});

describe('a remote node', () => {
  const SECRETS = [BMC_PASSWORD_FILE, `${BMC_PASSWORD_FILE}.b2`, FENCE_OPTIONS_FILE];
  const listSecrets = (site: Site, host: string) =>
    SECRETS.filter((path) => site.read(host, path) !== undefined);

  async function setUpWithSecrets(site: Site): Promise<void> {
    site.write('h1', '/root/own', 'own');
    site.write('h1', '/root/options', 'token=x');
    await site.setUp(
      `${FIRST_LINE} --set fencing.devices.0.node-password-files.h2=/root/own --set fencing.devices.0.options-file=/root/options`,
    );
  }

  it('gets the configuration file, but no secret of a fence device', async (t) => {
    const site = new Site(t);
    site.remote = ['h3'];
    await setUpWithSecrets(site);
    assert.deepEqual([listSecrets(site, 'h2'), listSecrets(site, 'h3')], [SECRETS, []]);
    assert.equal(site.read('h3', SETUP_YAML_FILE), site.read('h1', SETUP_YAML_FILE));
    assert.deepEqual((await site.setUp()).steps, []);
  });

  it('gets no hash of those secrets, and loses the hashes that version 0.2.0 has stored there', async (t) => {
    const site = new Site(t);
    await setUpWithSecrets(site);
    site.write('h3', `${LAST_APPLIED_SETUP_FILE}.kept-1`, site.read('h3', LAST_APPLIED_SETUP_FILE) ?? '');
    site.remote = ['h3'];
    await site.setUp();

    const listHashed = (host: string) =>
      Object.keys(JSON.parse(site.read(host, LAST_APPLIED_SETUP_FILE) ?? '').copies);
    assert.deepEqual([listHashed('h2').length, listHashed('h3')], [4, [SETUP_YAML_FILE]]);
    assert.equal(site.read('h3', `${LAST_APPLIED_SETUP_FILE}.kept-1`), undefined);
  });

  it('loses the secrets that it had as a member', async (t) => {
    const site = new Site(t);
    await setUpWithSecrets(site);
    site.remote = ['h3'];
    await site.setUp();
    assert.deepEqual([listSecrets(site, 'h2'), listSecrets(site, 'h3')], [SECRETS, []]);
  });
});

it('a file that was deleted on the master comes back from another node', async (t) => {
  const site = new Site(t);
  const { entries } = await site.setUp(FIRST_LINE);
  site.remove('h1', SETUP_YAML_FILE);
  assert.deepEqual((await site.setUp()).entries, entries);
});

it('a node from another cluster gets our file, although its own is newer', async (t) => {
  const site = new Site(t);
  const { entries, record } = await site.setUp(FIRST_LINE);
  site.write('h3', SETUP_YAML_FILE, BY_HAND);
  site.write('h3', LAST_APPLIED_SETUP_FILE, JSON.stringify({ ...record, cluster: 'other', timeMs: 9_000 }));
  assert.deepEqual((await site.setUp()).entries, entries);
  for (const path of [SETUP_YAML_FILE, LAST_APPLIED_SETUP_FILE]) {
    assert.equal(site.read('h3', path), site.read('h1', path));
  }
});

it('the plan says that an edit on another node is replaced', async (t) => {
  const site = new Site(t);
  await site.setUp(FIRST_LINE);
  site.write('h2', SETUP_YAML_FILE, BY_HAND);
  assert.match((await site.setUp()).outline.join(), /replace local edits of that file on h2/);
});

describe('the setup of a hook', () => {
  it('gives a new node the file and the secrets, and reads no new password', async (t) => {
    const site = new Site(t);
    site.down = ['h3'];
    await site.setUp(FIRST_LINE);
    site.down = [];
    site.write('h1', '/root/bmc', 'untried');
    await site.setUp('--nodes-only');
    for (const path of [SETUP_YAML_FILE, LAST_APPLIED_SETUP_FILE]) {
      assert.equal(site.read('h3', path), site.read('h1', path));
    }
    assert.equal(site.read('h3', BMC_PASSWORD_FILE), 'first-secret\n');
  });

  it('takes a removed node out of the file, but not one that is still to come', async (t) => {
    const site = new Site(t);
    await site.setUp(`${FIRST_LINE} --bmc h4=b4 --set fencing.devices.0.node-users.h3.lab.test=root`);
    site.removed = ['h3'];
    assert.deepEqual((await site.setUp()).steps, [], 'a run by hand keeps the file of a tool');
    await site.setUp('--nodes-only');
    assert.doesNotMatch(site.read('h2', SETUP_YAML_FILE) ?? 'h3', /h3/);
    site.master = 'h2';
    const { entries, steps } = await site.setUp();
    assert.deepEqual([entries.devices[0]?.nodes, steps], [{ h1: 'b1', h2: 'b2', h4: 'b4' }, []]);
  });

  it('neither applies nor copies an edit that nobody has confirmed', async (t) => {
    const site = new Site(t);
    await site.setUp(FIRST_LINE);
    for (const text of [BY_HAND, 'fencing: [']) {
      site.write('h1', SETUP_YAML_FILE, text);
      const { entries, steps } = await site.setUp('--nodes-only');
      assert.deepEqual([entries, steps], [{ devices: [] }, []]);
    }
  });
});
