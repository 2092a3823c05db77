// Tests which OSDs agents/ceph-shortcut marks down. The drill ceph-shortcut runs it against real Ceph.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { it } from 'node:test';

const PROGRAM = join(import.meta.dirname, '../../agents/ceph-shortcut');

/** Calls `mark_down` with monitors that have the given OSD, and prints each command that would change Ceph. */
const DRIVER = `
import json, runpy, sys
class Monitors:
    def mon_command(self, command, _input):
        if json.loads(command)["prefix"] == "osd dump":
            return 0, '{"osds": [%s]}' % sys.argv[2], ""
        print(command)
        return 0, b"", ""
osds = [{"id": 2, "address": "192.0.2.3:6800/7", "upFrom": 8}]
runpy.run_path(sys.argv[1])["mark_down"](Monitors(), {"osds": osds})
`;

const LISTED = { osd: 2, up: 1, public_addr: '192.0.2.3:6800/7', up_from: 8 };

function markDown(osd: object): string {
  return execFileSync('/usr/bin/python3', ['-IBc', DRIVER, PROGRAM, JSON.stringify(osd)], {
    encoding: 'utf8',
  });
}

it('an OSD that is still as it was listed is marked down and dead', () => {
  const command = { prefix: 'osd down', format: 'json', ids: ['2'], definitely_dead: true };
  assert.deepEqual(JSON.parse(markDown(LISTED)), command);
});

const OTHERS = {
  'has started again': { up_from: 12 },
  'has another address': { public_addr: '192.0.2.4:6800/7' },
  'has another ID': { osd: 3 },
  'is down already': { up: 0 },
};

for (const [change, fields] of Object.entries(OTHERS)) {
  it(`an OSD that ${change} is left alone`, () => {
    assert.equal(markDown({ ...LISTED, ...fields }), '');
  });
}
