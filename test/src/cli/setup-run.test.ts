// How setup carries out a plan.

import assert from 'node:assert/strict';
import { warnIfWatchdogAddedDuringPause } from '../../../src/cli/setup.ts';
import type { SetupContext } from '../../../src/cli/setup-options.ts';
import { confirmAndRunSetupSteps } from '../../../src/cli/setup-run.ts';
import { SETUP_YAML_FILE } from '../../../src/env/paths.ts';
import { onMachine } from '../ganeti/on-machine.ts';

onMachine('setup keeps an edit that was saved while it waited for the confirmation', async (machine) => {
  const env = machine.withHost({});
  const confirm = async () => {
    machine.put(SETUP_YAML_FILE, 'mode: observe\n');
    return true;
  };
  const context = { env, io: { confirm, print: () => {} } } as unknown as SetupContext;
  const result = await confirmAndRunSetupSteps(context, [
    { text: 'write', file: SETUP_YAML_FILE, content: 'mode: armed\n' },
  ]);
  assert.equal(result.kind, 'failed');
  assert.equal(env.files.read(SETUP_YAML_FILE).value, 'mode: observe\n');
});

onMachine(
  'setup warns if Pacemaker does not say whether a pause began while it added a watchdog',
  async (machine) => {
    const warnings: string[] = [];
    const io = { warn: (text: string) => warnings.push(text) };
    const warnAfter = (outcome: object) => {
      const env = {
        ...machine.env,
        run: async () => ({ stdout: '', stderr: '', durationMs: 1, ...outcome }),
      };
      return warnIfWatchdogAddedDuringPause({ env, io } as unknown as SetupContext);
    };
    await warnAfter({
      kind: 'exited',
      code: 0,
      stdout: '<cib><configuration><crm_config/></configuration></cib>',
    });
    assert.equal(warnings.length, 0);
    await warnAfter({ kind: 'timed-out' });
    assert.match(warnings.join(), /^Pacemaker does not answer, .*even during a pause/);
  },
);
