// A worker thread that runs one scenario for each message, under the watcher of the table of permissions.

import { parentPort, workerData } from 'node:worker_threads';
import { PERMISSIONS } from '../../src/permissions/rules/table.ts';
import { runScenario, type Scenario } from '../simulator/scenario/scenario.ts';
import { type PermissionWatch, watchPermissions } from './watch-permissions.ts';

// The watcher has its own copy.
if (workerData === 'without the table') {
  for (const row of Object.values(PERMISSIONS)) {
    Object.assign(row, { automatic: [], rehearsal: [], person: [] });
  }
}

parentPort?.on('message', async (scenario: Scenario) => {
  let watch: PermissionWatch | undefined;
  await runScenario(scenario, (started) => {
    watch = watchPermissions(started, scenario.cluster);
  });
  parentPort?.postMessage(watch);
});
