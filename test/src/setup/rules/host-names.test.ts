// A node keeps its name in Pacemaker when its host name changes.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Env } from '../../../../src/env/env.ts';
import { readOwnPacemakerName } from '../../../../src/pacemaker/corosync-conf.ts';
import { addPacemakerNames } from '../../../../src/setup/rules/names.ts';
import { toPacemakerName } from '../../../../src/setup/rules/remote.ts';
import { facts, planned } from './hosts.ts';

for (const [before, hostname] of [
  ['h3', 'h3.lab.test'],
  ['h3.lab.test', 'h3'],
  ['h3', 'localhost'],
  ['blade', 'h3'],
] as const) {
  describe(`after the host name ${before} has become ${hostname}`, () => {
    const attributes = new Map(before === 'blade' ? [[before, 'h3.lab.test']] : []);
    const corosyncConf = planned(facts({ h1: {}, h2: {}, h3: { hostname: before } })).conf;
    const members = ['h1', 'h2', before];
    const observe = (report: Parameters<typeof facts>[0][string]) =>
      addPacemakerNames(facts({ h1: report, h2: report, h3: { ...report, hostname } }), attributes);

    it('setup changes no member', () => {
      assert.deepEqual(planned(observe({ corosyncConf, members })).commands, []);
    });

    it('setup also keeps the name of a remote node, and in a cluster that it did not create', () => {
      for (const report of [{ members }, { connections: [{ name: before, isOwn: true }] }]) {
        assert.deepEqual(observe(report).nodes.map(toPacemakerName), members);
      }
    });

    it('the host knows its name in Pacemaker', () => {
      const files = { read: () => ({ value: corosyncConf }) };
      const host = { nodename: hostname, addresses: () => ['192.0.2.3'] };
      assert.equal(readOwnPacemakerName({ files, host } as unknown as Env), before);
    });
  });
}
