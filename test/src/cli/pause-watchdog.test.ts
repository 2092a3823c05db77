// How `gnt-ha pause` learns of a watchdog.

import assert from 'node:assert/strict';
import { runCommandLine } from '../../../src/cli/main.ts';
import type { CommandOutcome, Env } from '../../../src/env/env.ts';
import { CIB_FILE } from '../../../src/pacemaker/cib.ts';
import { onMachine } from '../ganeti/on-machine.ts';

const WITH_WATCHDOG = `<cib><configuration><crm_config><cluster_property_set id="options">
  <nvpair id="have" name="have-watchdog" value="true"/>
  <nvpair id="wait" name="stonith-watchdog-timeout" value="30"/>
</cluster_property_set></crm_config></configuration></cib>`;

for (const [state, text] of Object.entries({ damaged: '<cib', outdated: '<cib><configuration/></cib>' })) {
  onMachine(`a node whose cib.xml is ${state} still refuses a pause beside a watchdog`, async (machine) => {
    const env = machine.withHost({});
    const read: Env['files']['read'] = (path) =>
      path === CIB_FILE ? { kind: 'ok', value: text, mtimeMs: 0 } : env.files.read(path);
    const run = async () =>
      ({ kind: 'exited', code: 0, stdout: WITH_WATCHDOG, stderr: '' }) as CommandOutcome;
    const { code, stderr } = await runCommandLine({ ...env, files: { ...env.files, read }, run }, ['pause']);
    assert.equal(code, 1);
    assert.match(stderr, /^Not paused: this cluster has a watchdog/);
  });
}
