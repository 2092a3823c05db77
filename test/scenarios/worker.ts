// A worker thread that runs one scenario for each message. node:test tracks each promise of its own thread, which
// would make the simulator a quarter slower.

import { parentPort } from 'node:worker_threads';
import { readScenarioFile } from '../simulator/scenario/scenario-file.ts';
import { runWatched } from './run.ts';

parentPort?.on('message', async (path: string) => {
  parentPort?.postMessage(await runWatched(readScenarioFile(path).scenario));
});
