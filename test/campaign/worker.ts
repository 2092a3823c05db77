// A worker thread. It runs one block for each message.

import { parentPort } from 'node:worker_threads';
import { type Block, runBlock } from './campaign.ts';

parentPort?.on('message', async (block: Block) => {
  parentPort?.postMessage(await runBlock(block));
});
