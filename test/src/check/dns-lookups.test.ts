// Which names a node reports as needing DNS.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { reportDnsDependencies } from '../../../src/check/dns-lookups.ts';
import { isNameServerAskedFirst, SETUP_LINE_MARKER } from '../../../src/cluster/rules/hosts-file.ts';
import type { ConfiguredDevice } from '../../../src/fencing/devices.ts';
import { ssconfPath } from '../../../src/ganeti/ssconf.ts';
import { onMachine } from '../ganeti/on-machine.ts';

const ADDRESSES = 'h1.lab.test 192.0.2.1\nh2.lab.test 192.0.2.2\n';

const SSCONF = {
  cluster_name: 'gnt.lab.test\n',
  cluster_tags: '',
  master_candidates: 'h1.lab.test\n',
  master_ip: '192.0.2.100\n',
  master_netdev: 'eth0\n',
  master_node: 'h1.lab.test\n',
  node_list: 'h1.lab.test\nh2.lab.test\n',
  node_primary_ips: ADDRESSES,
  node_secondary_ips: ADDRESSES,
  offline_nodes: '',
};

function device(options: ConfiguredDevice['options']): ConfiguredDevice {
  return { id: 'fence', agent: 'fence_ipmilan', options, timeoutSeconds: 60 };
}

onMachine(
  'a node names what /etc/hosts lacks: its host name, nodes, the cluster and fence devices',
  (machine) => {
    const env = machine.withHost({ nodename: 'h1' });
    assert.equal(reportDnsDependencies(env, []), undefined, 'without ssconf nothing is known');
    for (const [key, text] of Object.entries(SSCONF)) machine.put(ssconfPath(key), text);
    machine.put('/etc/hosts', '192.0.2.1 h1.lab.test # h1\n#192.0.2.2 h2.lab.test\n192.0.2.9 bmc1\n');
    const devices = [{ ip: 'bmc1' }, { ip: 'bmc2' }, { ip: '192.0.2.8' }, { ip: '2001:db8::8' }].map(device);
    assert.deepEqual(reportDnsDependencies(env, [...devices, device({ ipaddr: 'pdu' }), device({})]), {
      names: ['h1', 'h2.lab.test', 'gnt.lab.test'],
      outdated: [],
      devices: ['bmc2', 'pdu'],
      isServerFirst: false,
    });
  },
);

onMachine('a node names the lines of setup in /etc/hosts whose address Ganeti has changed', (machine) => {
  for (const [key, text] of Object.entries(SSCONF)) machine.put(ssconfPath(key), text);
  const own = ['192.0.2.2 h2.lab.test h2', '192.0.2.99 gnt.lab.test'].map(
    (line) => `${line} ${SETUP_LINE_MARKER}\n`,
  );
  machine.put('/etc/hosts', `127.0.1.1 h1.lab.test\n${own.join('')}`);
  assert.deepEqual(reportDnsDependencies(machine.env, [])?.outdated, ['gnt.lab.test']);
});

for (const [text, isServerFirst] of [
  ['hosts: files dns', false],
  ['hosts:\tdns files', true],
  ['#hosts: dns files\nhosts: files dns', false],
  ['hosts: myhostname dns', true],
  ['hosts: mymachines resolve [!UNAVAIL=return] files dns', false],
  ['passwd: ldap files', false],
] as const) {
  it(`${JSON.stringify(text)} asks ${isServerFirst ? 'a server' : 'the file'} first`, () => {
    assert.equal(isNameServerAskedFirst(text), isServerFirst);
  });
}
