// What `gnt-ha setup` plans: members, remote nodes, and Pacemaker's configuration.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { parseCorosyncNodes } from '../../../../src/pacemaker/corosync-conf.ts';
import { parseXml, type XmlElement } from '../../../../src/pacemaker/xml.ts';
import {
  AGENT_RESOURCES_XML,
  buildAgentResourcesXml,
  buildFenceDevicesXml,
  hasFenceDevices,
  listCustomAgentResourceIds,
  listDifferingCibElementIds,
  readManagedFenceDevices,
} from '../../../../src/setup/cib.ts';
import { planCibFragments } from '../../../../src/setup/rules/configuration.ts';
import { planCorosyncConf } from '../../../../src/setup/rules/corosync.ts';
import type { SetupFacts } from '../../../../src/setup/rules/facts.ts';
import { findOrDeriveNodeFenceDevice } from '../../../../src/setup/rules/fence-devices.ts';
import {
  findSetupUndoObstacle,
  mayTearDownCluster,
  planClusterMembership,
  planMembershipChangeFromHook,
} from '../../../../src/setup/rules/plan.ts';
import { planRemoteNodeTeardown } from '../../../../src/setup/rules/remote.ts';
import { facts, planned, refusal } from './hosts.ts';

/** What Debian starts when the package corosync is installed. */
const DEBIAN_DEFAULT = 'totem {\n}\nnodelist {\n  node {\n    name: node1\n    nodeid: 1\n  }\n}\n';

/** A member of a running cluster of h1 and h2. */
const up = { corosyncConf: planned(facts({ h1: {}, h2: {} })).conf, resources: 5 };
const upOfThree = { ...up, corosyncConf: planned(facts({ h1: {}, h2: {}, h3: {} })).conf };
const COMPLETE = { conf: '', commands: [] };

describe('the Pacemaker cluster of a Ganeti cluster', () => {
  it('is formed from hosts that have only the packages', () => {
    const { conf, commands } = planned(facts({ h1: { corosyncConf: DEBIAN_DEFAULT }, h2: {}, h3: {} }));
    assert.match(conf, /name: h3\n {4}nodeid: 3\n {4}ring0_addr: 192.0.2.3\n {4}ring1_addr: 198.51.100.3/);
    assert.doesNotMatch(conf, /two_node/);
    assert.deepEqual(commands, [
      'corosync-keygen',
      'gnt-cluster command -n h1.lab.test -n h2.lab.test -n h3.lab.test systemctl stop pacemaker corosync; rm -f /var/lib/pacemaker/cib/cib*',
      'write /etc/corosync/corosync.conf',
      'corosync -t',
      'gnt-cluster copyfile -n h2.lab.test -n h3.lab.test /etc/corosync/authkey',
      'gnt-cluster copyfile -n h2.lab.test -n h3.lab.test /etc/corosync/corosync.conf',
      'gnt-cluster command -n h1.lab.test -n h2.lab.test -n h3.lab.test systemctl enable --now corosync pacemaker',
    ]);
  });

  it('gets the settings for two nodes', () => {
    assert.match(up.corosyncConf, /two_node: 1/);
  });

  it('keeps its name when the Ganeti cluster is renamed', () => {
    const report = { corosyncConf: planned(facts({ h1: {}, h2: {} })).conf };
    assert.deepEqual(planned({ ...facts({ h1: report, h2: report }), clusterName: 'new' }), COMPLETE);
  });

  it('keeps a node that is offline in Ganeti, and adds no other one', () => {
    const offline = ['h2.lab.test', 'h3.lab.test'];
    assert.deepEqual(planned(facts({ h1: up, h2: undefined, h3: undefined }, offline)), COMPLETE);
  });

  it('forgets a node that was removed from Ganeti', () => {
    const { commands } = planned(facts({ h1: upOfThree, h2: upOfThree }));
    assert.match(commands[0] ?? '', /wait until Pacemaker and Corosync are stopped on h3/);
    assert.deepEqual(commands.slice(-3), [
      'corosync-cfgtool -R',
      'cibadmin --delete --xml-text <primitive id="fence-h3"/>',
      'crm_node --force --remove h3',
    ]);
  });

  it('finishes a change that was interrupted after the new file was written', () => {
    const rest = (...members: string[]) => planned(facts({ h1: { ...up, members }, h2: up })).commands.join();
    assert.match(rest('h1', 'h2', 'h3'), /corosync-cfgtool -R,.*fence-h3.*--remove h3$/);
    assert.equal(rest('h1'), 'corosync-cfgtool -R');
    assert.equal(rest('h1', 'h2'), '');
  });

  it('does not get so many new members that it loses quorum', () => {
    assert.throws(() => planned(facts({ h1: up, h2: up, h3: {}, h4: {} })), /would lose quorum/);
  });

  it('is started again where it does not run', () => {
    const { commands } = planned(facts({ h1: up, h2: { ...up, isRunning: false } }));
    assert.deepEqual(commands, [
      'gnt-cluster command -n h2.lab.test systemctl enable --now corosync pacemaker',
    ]);
  });

  it('is not made again by a master that is not in it', () => {
    const { conf: corosyncConf } = planned(facts({ h1: {}, h2: {} }));
    assert.match(refusal(facts({ h1: {}, h2: { corosyncConf } })), /without h1\.lab\.test/);
  });

  it('gets a new node, and the others keep their ids and go on', () => {
    const withOwnAddresses = (given: SetupFacts): SetupFacts => ({
      ...given,
      nodes: given.nodes.map((node) => ({ ...node, addresses: [`192.0.2.${node.name.replace(/\D/g, '')}`] })),
    });
    const { conf: corosyncConf } = planned(withOwnAddresses(facts({ h2: {}, h1: {} })));
    const report = { corosyncConf, resources: 5 };
    const { conf, commands } = planned(withOwnAddresses(facts({ h1: report, h15: {}, h2: report })));
    const ids = [...conf.matchAll(/name: (\S+)\n\s+nodeid: (\d)/g)].map(([, name, id]) => `${name} ${id}`);
    assert.deepEqual(ids, ['h1 2', 'h15 3', 'h2 1']);
    const stopped = commands.filter((command) => command.includes('stop'));
    assert.deepEqual(stopped, [
      'gnt-cluster command -n h15.lab.test systemctl stop pacemaker corosync; rm -f /var/lib/pacemaker/cib/cib*',
    ]);
  });

  it('is used as it is if an administrator made it, also without names in corosync.conf', () => {
    const corosyncConf = 'nodelist {\n node {\n ring0_addr: h1\n }\n node {\n ring0_addr: h2\n }\n}\n';
    const report = { corosyncConf, resources: 3, members: ['h1', 'h2'] };
    assert.deepEqual(
      planned(facts({ h1: { ...report, resources: 0 }, h2: { ...report, resources: 0 } })),
      COMPLETE,
    );
    assert.deepEqual(planned(facts({ h1: report, h2: report })), COMPLETE);
    assert.match(refusal(facts({ h1: report, h2: report, h3: {} })), /without h3\.lab\.test/);
  });

  it('is not formed while a node does not answer', () => {
    assert.match(refusal(facts({ h1: {}, h2: undefined })), /h2\.lab\.test did not answer/);
  });
});

describe('the configuration of Pacemaker', () => {
  const parse = async (text: string): Promise<XmlElement> =>
    (await parseXml(text)) ?? assert.fail('not well-formed');

  it('differs only in what is missing or has another value', async () => {
    const wanted = await parse(AGENT_RESOURCES_XML);
    assert.deepEqual(listDifferingCibElementIds(wanted, wanted), []);
    const withoutNotify = AGENT_RESOURCES_XML.replace('"notify" value="true"', '"notify" value="false"');
    const changed = await parse(withoutNotify.replace(/<rsc_order[^>]*>/, ''));
    assert.deepEqual(listDifferingCibElementIds(wanted, changed), [
      'ganeti-node-clone-meta_attributes-notify',
      'order-ganeti-node-clone-ganeti-master-Optional',
    ]);
  });

  it("keeps the administrator's properties, and names those that differ", async () => {
    assert.deepEqual(buildAgentResourcesXml(undefined), { xml: AGENT_RESOURCES_XML, conflicts: [] });
    const { xml, conflicts } = buildAgentResourcesXml(
      await parse(AGENT_RESOURCES_XML.replace('value="stop"', 'value="freeze"')),
    );
    assert.doesNotMatch(xml, /no-quorum-policy/);
    assert.match(
      conflicts.join('\n'),
      /^Your property no-quorum-policy=freeze stays.* the value stop is better\.$/,
    );
  });

  it('names our agents that have other ids', async () => {
    assert.deepEqual(listCustomAgentResourceIds(await parse(AGENT_RESOURCES_XML)), []);
    const renamed = await parse(AGENT_RESOURCES_XML.replace('id="ganeti-master"', 'id="boss"'));
    assert.deepEqual(listCustomAgentResourceIds(renamed), ['boss']);
  });

  it('keeps every character of a password', async () => {
    const password = `a"b<c>&'d`;
    const device = { node: 'h1', agent: 'fence_ipmilan', options: { password } };
    const text = buildFenceDevicesXml([device]);
    const values = JSON.stringify(await parse(text));
    assert.ok(values.includes(JSON.stringify(password)), values);
    assert.match(text, /name="stonith-enabled" value="true"/);
    assert.match(buildFenceDevicesXml([]), /name="stonith-enabled" value="false"/);
  });
});

describe('a cluster with more nodes than members', () => {
  const REMOTE = { canBeMember: false, canBeRemote: true };
  const small = (reports: Parameters<typeof facts>[0]): SetupFacts => ({ ...facts(reports), maxMembers: 3 });
  const fresh = small({ h1: {}, h2: {}, h3: { ...REMOTE, remoteKeyHash: 'b' }, h4: {} });
  const member = { corosyncConf: upOfThree.corosyncConf, connections: [{ name: 'h4', isOwn: true }] };
  const members = { h1: member, h2: member, h3: member };
  const incapable = (given: SetupFacts): SetupFacts => ({
    ...given,
    nodes: given.nodes.map((node) => ({ ...node, isMasterCapable: node.isCandidate })),
  });

  it('has 16 members, with all candidates among them', () => {
    const all = facts(
      Object.fromEntries(Array.from({ length: 137 }, (_, index) => [`h${index + 1}`, { canBeRemote: true }])),
    );
    const { conf } = planned({ ...all, nodes: all.nodes.toReversed() });
    assert.equal(conf.match(/nodeid/g)?.length, 16);
    assert.match(conf, /name: h2\n.*name: h1\n/s);
  });

  it('makes a remote node of the node that has the package for it', () => {
    const { conf, commands } = planned(fresh);
    assert.deepEqual(conf.match(/h\d/g), ['h1', 'h2', 'h4']);
    assert.ok(commands.includes('gnt-node modify --master-capable=no h3.lab.test'));
    assert.ok(commands.includes('gnt-cluster copyfile -n h3.lab.test /etc/pacemaker/authkey'));
  });

  it('names the package that is missing', () => {
    assert.match(
      refusal(small({ h1: {}, h2: {}, h3: {}, h4: {} })),
      /command -n h4.lab.test 'apt-get install -y pacemaker-remote'/,
    );
  });

  it('gets a clone without notify, also when a hook adds the first remote node', async () => {
    const notifyOf = (given: SetupFacts, present: XmlElement | undefined, isNodesOnly: boolean): string[] => {
      const membership = planClusterMembership(given);
      assert.equal(membership.kind, 'planned');
      const { wanted } = planCibFragments(membership, undefined, present, isNodesOnly);
      return wanted.flatMap(({ xml }) => /"notify" value="(\w+)"/.exec(xml)?.[1] ?? []);
    };
    const running = await parseXml(AGENT_RESOURCES_XML);
    assert.deepEqual(notifyOf(fresh, undefined, false), ['false']);
    assert.deepEqual(notifyOf(fresh, running, true), ['false']);
    assert.deepEqual(notifyOf(fresh, undefined, true), [], 'a hook makes no clone');
    assert.deepEqual(notifyOf(facts({ h1: {}, h2: {} }), undefined, false), ['true']);
  });

  it('makes Pacemaker look for returned remote nodes, unless the site has chosen an interval', async () => {
    const intervalsOf = (given: SetupFacts, present?: XmlElement): string[] => {
      const membership = planClusterMembership(given);
      assert.equal(membership.kind, 'planned');
      const { wanted } = planCibFragments(membership, undefined, present, false);
      return wanted.flatMap(({ xml }) => /"cluster-recheck-interval" value="(\w+)"/.exec(xml)?.[1] ?? []);
    };
    const own = await parseXml(
      AGENT_RESOURCES_XML.replace('"load-threshold" value="0%"', '"cluster-recheck-interval" value="2min"'),
    );
    assert.deepEqual(intervalsOf(fresh), ['30s']);
    assert.deepEqual(intervalsOf(fresh, own), []);
    assert.deepEqual(intervalsOf(facts({ h1: {}, h2: {} })), []);
  });

  it('gets the notifications back when a hook removes the last remote node', async () => {
    const connection = '<primitive id="h3" class="ocf" provider="pacemaker" type="remote"/></resources>';
    const present = await parseXml(AGENT_RESOURCES_XML.replace('</resources>', connection));
    const membership = planClusterMembership(facts({ h1: {}, h2: {} }));
    assert.equal(membership.kind, 'planned');
    const xmlWithout = (departed: string[]) =>
      planCibFragments(membership, undefined, present, true, departed).wanted[0]?.xml ?? '';
    assert.match(xmlWithout([]), /"notify" value="false"/);
    assert.match(xmlWithout(['h3']), /"notify" value="true"/);
  });

  it('never makes a remote node of a master candidate', () => {
    const nodes = fresh.nodes.map((node) => ({ ...node, isCandidate: true }));
    assert.match(refusal({ ...fresh, nodes }), /candidate cannot be a remote node: h4/);
  });

  it('gets no first remote node while a member cannot get the key', () => {
    const report = { ...member, connections: [] };
    const given = small({ h1: report, h2: report, h3: undefined, h4: REMOTE });
    assert.match(refusal({ ...given, offline: ['h3.lab.test'] }), /^h3.lab.test is offline/);
  });

  it('keeps a remote node although there is room for more members', () => {
    assert.deepEqual(planned(incapable(facts({ ...members, h4: REMOTE }))), COMPLETE);
  });

  it('gets a further member from a hook only if --members has room', () => {
    const given = incapable(facts({ ...members, h4: REMOTE, h5: { canBeRemote: true } }));
    const countRemote = (maxMembers: number) => {
      const plan = planMembershipChangeFromHook({ ...given, maxMembers });
      return plan.kind === 'planned' ? plan.remote.length : assert.fail(plan.text);
    };
    assert.deepEqual([given.maxMembers, 3, 4].map(countRemote), [2, 2, 1]);
  });

  it('never restarts the daemon of a known remote node, and disconnects before it stops the daemon', () => {
    const given = incapable(facts({ ...members, h4: { ...REMOTE, isRunning: false } }));
    assert.match(planned(given).commands.join(), /^[^,]* systemctl start pacemaker_remote$/);
    assert.deepEqual(
      planRemoteNodeTeardown(given).map(({ text }) => text),
      ['disconnect h4', 'wait until the connections have ended', 'stop Pacemaker Remote'],
    );
  });

  it('forgets a remote node that is not in Ganeti, but only its own', () => {
    assert.deepEqual(planned(facts(members)).commands.slice(-3), [
      'cibadmin --delete --xml-text <primitive id="fence-h4"/>',
      'crm_resource --delete -r h4 -t primitive',
      'crm_node --force --remove h4',
    ]);
    const h1 = { ...member, connections: [{ name: 'h4', isOwn: false }] };
    assert.deepEqual(planned(facts({ ...members, h1 })), COMPLETE);
  });
});

describe('an undo', () => {
  const own = { corosyncConf: upOfThree.corosyncConf, resources: 2 };

  it('ends the cluster also if a node has left it already, but not that of a person', () => {
    assert.equal(mayTearDownCluster(facts({ h1: own, h2: {}, h3: undefined }, ['h3.lab.test'])), true);
    assert.equal(mayTearDownCluster(facts({ h1: own, h2: { resources: 1 } })), false);
    assert.equal(mayTearDownCluster(facts({ h1: {}, h2: {} })), false);
  });

  it('does not begin if it could not stop a node, or remove its tag', () => {
    const silent = facts({ h1: own, h2: undefined });
    assert.match(findSetupUndoObstacle(silent, false) ?? '', /^h2.lab.test did not answer/);
    const drained = { ...silent, offline: ['h2.lab.test'], refusesJobs: true };
    assert.equal(findSetupUndoObstacle(drained, false), undefined);
    assert.match(findSetupUndoObstacle(drained, true) ?? '', /must submit a Ganeti job/);
  });
});

describe('corosync.conf', () => {
  const byHand = upOfThree.corosyncConf
    .replace('token_coefficient: 125', '# for our bond\n  token: 9000\n  token_coefficient: 300')
    .replace('ring1_addr: 198.51.100.2', 'ring1_addr: 203.0.113.2')
    .replace('to_stderr: no', 'to_stderr: no\n  debug: on');
  const running = (corosyncConf: string, more = {}): SetupFacts => {
    const report = { ...up, corosyncConf };
    return facts({ h1: report, h2: report, h3: report, ...more });
  };
  const withOneLink = (given: SetupFacts): SetupFacts => ({
    ...given,
    nodes: given.nodes.map((node) => ({ ...node, addresses: node.addresses.slice(0, 1) })),
  });

  it("has a small token coefficient, and Corosync's own token timeout", () => {
    assert.deepEqual(up.corosyncConf.match(/token.*/g), ['token_coefficient: 125']);
  });

  it('gets the token timeout of corosync.token, and Corosync reads it at once', () => {
    const { conf, commands } = planned({ ...running(byHand), tokenMs: 1_000 });
    assert.equal(conf, byHand.replace('9000', '1000'));
    assert.equal(commands.at(-1), 'corosync-cfgtool -R');
  });

  it('keeps what a person has set, also when a node is added', () => {
    assert.deepEqual(planned(running(byHand)), COMPLETE);
    const { conf } = planned(running(byHand, { h4: {} }));
    assert.equal(conf.replace(/ {2}node \{\n {4}name: h4[^}]*\}\n/, ''), byHand);
    assert.match(conf, /name: h4/);
  });

  it('keeps what a person has set when a hook adds a node', () => {
    const plan = planMembershipChangeFromHook(
      running(upOfThree.corosyncConf.replace('totem {', 'totem {\n  token: 9000'), { h4: {} }),
    );
    assert.match(JSON.stringify(plan), /token: 9000.*name: h4/);
  });

  it('is copied and read again after a person has edited it on the master', () => {
    const corosyncConf = byHand.replace('ring1_addr: 203.0.113.2', 'ring1_addr: 198.51.100.2');
    const { commands } = planned(running(upOfThree.corosyncConf, { h1: { ...up, corosyncConf } }));
    assert.match(
      commands.join(),
      /copyfile -n h2.lab.test -n h3.lab.test \S+corosync.conf,corosync-cfgtool -R$/,
    );
  });

  it('needs a restart after a person has changed a setting that Corosync reads only at its start', () => {
    for (const [line, edited] of [
      ['cluster_name: gnt', 'cluster_name: other'],
      ['quorum {', 'quorum {\n  wait_for_all: 1'],
      ['totem {', 'totem {\n  interface {\n    linknumber: 0\n    knet_transport: sctp\n  }'],
    ] as const) {
      const corosyncConf = upOfThree.corosyncConf.replace(line, edited);
      const commands = planned(
        running(upOfThree.corosyncConf, { h1: { ...up, corosyncConf } }),
      ).commands.join();
      assert.match(commands, /stop pacemaker corosync.*corosync.conf.*enable --now corosync/);
      assert.doesNotMatch(commands, /corosync-cfgtool/);
    }
  });

  it('gets a second link when Ganeti has got a second network', () => {
    const { conf } = planned(withOneLink(facts({ h1: {}, h2: {}, h3: {} })));
    assert.equal(planned(running(conf)).conf, upOfThree.corosyncConf);
  });

  const renumbered = (given: SetupFacts): SetupFacts => ({
    ...given,
    nodes: given.nodes.map((node) => ({
      ...node,
      addresses: node.addresses.map((address) => address.replace('198.51.100.', '10.0.0.')),
    })),
  });
  const RESTART = /maintenance-mode --update true.*stop pacemaker corosync,write .*enable --now corosync/;

  it('follows new addresses in Ganeti by a restart in maintenance mode, and then is complete', () => {
    const { conf, commands } = planned(renumbered(running(upOfThree.corosyncConf)));
    assert.equal(conf, upOfThree.corosyncConf.replaceAll('198.51.100.', '10.0.0.'));
    assert.match(commands.join(), RESTART);
    assert.deepEqual(planned(renumbered(running(conf))), COMPLETE);
  });

  it("keeps a person's link when Ganeti's addresses change", () => {
    const { conf } = planned(renumbered(running(byHand)));
    assert.deepEqual(conf.match(/(?<=ring1_addr: ).*/g), ['10.0.0.1', '203.0.113.2', '10.0.0.3']);
  });

  it('loses its second link when Ganeti has lost its second network', () => {
    assert.doesNotMatch(planned(withOneLink(running(upOfThree.corosyncConf))).conf, /198\.51|^$/);
  });

  it('is restarted, because Corosync would not read an address that a person has changed', () => {
    const { commands } = planned(running(upOfThree.corosyncConf, { h1: { ...up, corosyncConf: byHand } }));
    assert.match(commands.join(), /stop pacemaker corosync,.*copyfile.*enable --now corosync/);
  });

  it('gets no new addresses from a hook, or while a member is offline', () => {
    assert.match(
      JSON.stringify(planMembershipChangeFromHook(renumbered(running(upOfThree.corosyncConf)))),
      /refused.*restarted/,
    );
    const away = { ...running(upOfThree.corosyncConf, { h3: undefined }), offline: ['h3.lab.test'] };
    assert.match(refusal(renumbered(away)), /h3.lab.test is offline/);
  });

  it('gets no member that lacks a link of the others', () => {
    const four = running(byHand, { h4: {} });
    assert.match(
      refusal({ ...four, nodes: [...four.nodes.slice(0, 3), ...withOneLink(four).nodes.slice(3)] }),
      /needs 2 addresses of each member, and h4 has fewer/,
    );
  });

  it('gets no short token timeout with a single link', () => {
    const single = withOneLink(facts({ h1: {}, h2: {}, h3: {} }));
    assert.match(refusal({ ...single, tokenMs: 2_999 }), /needs two links/);
    assert.match(planned({ ...single, tokenMs: 3_000 }).conf, /token: 3000/);
  });

  it('gets no new token timeout beside a fixed consensus timeout', () => {
    const fixed = byHand.replace('token: 9000', 'consensus: 4000');
    assert.match(refusal({ ...running(fixed), tokenMs: 5_000 }), /has consensus: 4000/);
  });

  it('of a cluster that a person has made is not changed by corosync.token', () => {
    const report = { corosyncConf: DEBIAN_DEFAULT, resources: 3, members: ['h1', 'h2'] };
    assert.match(
      refusal({ ...facts({ h1: report, h2: report }), tokenMs: 5_000 }),
      /not available, because gnt-ha setup did not create/,
    );
  });
});

describe('the setup that a hook starts', () => {
  const edited = (old: string, text: string): SetupFacts =>
    facts({ h1: up, h2: { ...up, corosyncConf: up.corosyncConf.replace(old, text) }, h3: {} });

  it('adds a node', () => {
    assert.equal(
      planMembershipChangeFromHook(facts({ h1: up, h2: up, h3: { isRunning: false } })).kind,
      'planned',
    );
  });

  for (const [title, given] of [
    ['keeps a longer token that only one node has', edited('totem {', 'totem {\n  token: 9000')],
    ['keeps another address of a link', edited('198.51.100.2', '203.0.113.2')],
    ['changes only one member', facts({ h1: up, h3: {} })],
    ['forms no cluster', facts({ h1: {}, h2: {} })],
    ['starts no Pacemaker that was stopped', facts({ h1: up, h2: { ...up, isRunning: false }, h3: {} })],
    ['changes nothing while a node is offline', facts({ h1: up, h2: undefined, h3: {} }, ['h2.lab.test'])],
  ] as const) {
    it(title, () => assert.equal(planMembershipChangeFromHook(given).kind, 'refused'));
  }

  const configured = (...all: readonly Record<string, string>[]): string =>
    buildFenceDevicesXml(all.map((options, index) => ({ node: `h${index}`, agent: 'fence_x', options })));

  for (const [title, xml, options] of [
    [
      'copies fence devices that are alike',
      configured({ a: '1', pcmk_delay_base: '5s' }, { a: '1' }),
      { a: '1' },
    ],
    ['copies no address of a BMC', configured({ ip: '1' }, { ip: '2' }), undefined],
    ['copies no single device', configured({ ip: '1' }), undefined],
    ['copies nothing while fencing is off', configured({}, {}).replace('"true"', '"false"'), undefined],
  ] as const) {
    it(title, async () =>
      assert.deepEqual(
        findOrDeriveNodeFenceDevice(readManagedFenceDevices(await parseXml(xml)), 'new')?.options,
        options,
      ),
    );
  }

  it('sees fence devices in a group, and copies none of them', async () => {
    const grouped = await parseXml(
      configured({}, {}).replace(/<primitive.*<\/primitive>/s, '<group id="g">$&</group>'),
    );
    assert.equal(hasFenceDevices(grouped), true);
    assert.deepEqual(readManagedFenceDevices(grouped), []);
  });
});

it('the ID of a removed node goes to no other name, and returns with that node', () => {
  const planAfter = (corosyncConf: string, kept: readonly string[], ...added: readonly string[]): string => {
    const reports = [...kept.map((name) => [name, { corosyncConf }]), ...added.map((name) => [name, {}])];
    return planCorosyncConf(facts(Object.fromEntries(reports)));
  };
  const listIds = (conf: string) => parseCorosyncNodes(conf).map(({ name, id }) => `${name} ${id}`);

  const shrunk = planAfter(planAfter('', [], 'h1', 'h2', 'h3'), ['h1', 'h2']);
  assert.equal(planAfter(shrunk, ['h1', 'h2']), shrunk);

  const replaced = planAfter(shrunk, ['h1', 'h2'], 'h5');
  assert.deepEqual(listIds(replaced), ['h1 1', 'h2 2', 'h5 4']);
  assert.deepEqual(listIds(planAfter(replaced, ['h1', 'h2', 'h5'], 'h3')), ['h1 1', 'h2 2', 'h5 4', 'h3 3']);
});
