// A configuration file that Ansible or Puppet restores must not switch on what a person has switched off.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { parseXml } from '../../../../src/pacemaker/xml.ts';
import { AGENT_RESOURCES_XML } from '../../../../src/setup/cib.ts';
import { planCibFragments } from '../../../../src/setup/rules/configuration.ts';
import {
  findRearmingObstacle,
  findUnattendedStartObstacle,
  keepSwitchedOff,
} from '../../../../src/setup/rules/rearming.ts';
import { FIRST_LINE, Site } from '../sites.ts';
import { facts, planned, SBD } from './hosts.ts';

const FILE = { mode: 'armed', 'fencing.watchdog': 'true', devices: [] } as const;

describe('a file that says armed, in a cluster that observes', () => {
  for (const [line, mode] of [
    ['--yes', 'observe'],
    ['--dry-run', 'observe'],
    ['--yes --user root', 'observe'],
    ['--yes --mode armed', 'armed'],
    ['--yes --fence ipmilan', 'armed'],
    ['', 'armed'],
  ]) {
    it(`gives the mode ${mode} with ${line || 'a confirmation'}`, async (t) => {
      const site = new Site(t);
      await site.setUp(FIRST_LINE);
      site.tags = ['ocf:observe-only'];

      const { entries, mayArm, notes } = await site.setUp(line);
      assert.deepEqual(
        [entries.mode, mayArm, notes.length === 0],
        [mode, mode === 'armed', mode === 'armed'],
      );
    });
  }
});

describe('an unattended setup', () => {
  it('adds a watchdog only to a new cluster, or if an option asks for it', () => {
    const running = facts({ h1: { resources: 2 } });
    const decide = (cluster: typeof running, given = {}) =>
      keepSwitchedOff(FILE, given, cluster).entries['fencing.watchdog'];

    assert.equal(decide(running), 'false');
    assert.equal(decide(running, { mode: 'armed' }), 'true');
    assert.equal(decide(running, { 'fencing.watchdog': 'true' }), 'true');
    assert.equal(decide(facts({ h1: {} })), 'true');
    assert.equal(decide(facts({ h1: { resources: 2, sbd: SBD } })), 'true');
  });

  it('leaves repairs off until an option switches them on', async (t) => {
    const site = new Site(t);
    assert.deepEqual((await site.setUp(`--yes ${FIRST_LINE} --autorepair none`)).record?.tags, []);
    site.tags = ['ocf:repair:off'];

    assert.deepEqual((await site.setUp('--yes')).record?.tags, site.tags);
    assert.deepEqual((await site.setUp('--yes --set repairs.enabled=true')).record?.tags, []);
  });

  it('refuses after an undo, and while fencing is off in Pacemaker', async () => {
    const off = AGENT_RESOURCES_XML.replace(
      '"stonith-action" value="off"',
      '"stonith-enabled" value="false"',
    );

    assert.match(findRearmingObstacle(FILE, undefined) ?? '', /was undone/);
    assert.match(findRearmingObstacle(FILE, await parseXml(off)) ?? '', /Fencing was switched off/);
    assert.equal(findRearmingObstacle({ devices: [] }, await parseXml(off)), undefined);
    assert.equal(findRearmingObstacle(FILE, await parseXml(AGENT_RESOURCES_XML)), undefined);
  });

  it('adds the device of a new node from a hook without switching fencing on', () => {
    const devices = [{ node: 'h4', agent: 'fence_ipmilan', options: {} }];
    const { wanted } = planCibFragments({ kind: 'planned', steps: [], remote: [] }, devices, undefined, true);

    assert.match(JSON.stringify(wanted), /fence-h4/);
    assert.doesNotMatch(JSON.stringify(wanted), /stonith-enabled/);
  });
});

describe('an unattended setup does not start Pacemaker', () => {
  const { conf: corosyncConf } = planned(facts({ h1: {}, h2: {}, h3: {} }));
  const withStopped = (master = {}, isInMaintenance = false) => {
    const all = facts({
      h1: { corosyncConf, ...master },
      h2: { corosyncConf },
      h3: { corosyncConf, isRunning: false },
    });
    return { ...all, nodes: all.nodes.map((node) => ({ ...node, isInMaintenance })) };
  };

  it('on a node in maintenance', () => {
    assert.match(
      findUnattendedStartObstacle(withStopped({}, true)) ?? '',
      /maintenance on h3\.lab\.test, and/,
    );
  });

  it("during Pacemaker's maintenance mode", () => {
    assert.match(findUnattendedStartObstacle(withStopped({ maintenanceMode: 'foreign' })) ?? '', /on h3/);
  });

  it('but it does on any other node, and to finish a restart of its own', () => {
    assert.equal(findUnattendedStartObstacle(withStopped()), undefined);
    assert.equal(findUnattendedStartObstacle(withStopped({ maintenanceMode: 'own' })), undefined);
  });
});
