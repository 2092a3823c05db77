// What a node says about the last setup that has reached it.

import assert from 'node:assert/strict';
import { readSetupTime } from '../../../src/check/node-hook.ts';
import { SETUP_RECORD } from '../../../src/env/paths.ts';
import { COROSYNC_CONF } from '../../../src/pacemaker/corosync-conf.ts';
import { onMachine } from '../ganeti/on-machine.ts';

/** As version 0.1.0 has written it. */
const FIRST_LINE = '# Written by gnt-ha setup. Run it again when Ganeti nodes were added or removed.\n';

onMachine('a setup of version 0.1.0 has the time 0, and a cluster made by hand has none', (machine) => {
  const env = machine.withHost({ nodename: 'h1' });
  machine.put(COROSYNC_CONF, 'totem {\n}\n');
  assert.equal(readSetupTime(env), undefined);
  machine.put(COROSYNC_CONF, FIRST_LINE);
  assert.equal(readSetupTime(env), 0);
  machine.put(SETUP_RECORD, '{"timeMs":7}');
  assert.equal(readSetupTime(env), 7);
});
