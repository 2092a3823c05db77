// Questions that an administrator types during an outage. The build fails if the search does not answer one of them.

import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import MiniSearch from 'minisearch';
import { search } from './search.mjs';

/** Each question with a part of the address of its answer. */
const QUESTIONS = {
  'node is dead but VMs were not restarted': '#an-instance-is-still-down',
  "master is down gnt commands don't work": '#there-is-no-master',
  'node is back how to put it online again': '#bring-a-fenced-node-back',
  'turn off automatic failover right now': '#pause-ha',
  'IPMI unreachable': '#fencing-failed',
  'why did my node get powered off': '#why-was-a-healthy-node-fenced',
  'DRBD StandAlone': '#a-split-brain',
  "instance won't start hook error": '#an-instance-does-not-start',
  'two of three nodes down': '#two-of-three-nodes-are-down',
  'where are the logs': '#find-the-logs',
  'no quorum': '#the-cluster-has-no-quorum',
  'reboot a node': '#reboot-or-service-one-node',
  'node keeps rebooting': '#a-node-keeps-rebooting',
  GNH376: '/GNH376',
};

/** As many results as the search box shows without scrolling. */
const VISIBLE_RESULTS = 3;

/** Searches the index of the built site as the browser does. Throws an error that lists the unanswered questions. */
export async function checkQuestions({ outDir }) {
  const chunks = join(outDir, 'assets/chunks');
  const file = readdirSync(chunks).find((name) => name.startsWith('@localSearchIndex'));
  const { default: json } = await import(pathToFileURL(join(chunks, file)).href);
  const { options, searchOptions } = search.options.miniSearch;
  const index = MiniSearch.loadJSON(json, { fields: ['title', 'titles', 'text'], searchOptions, ...options });
  const unanswered = Object.entries(QUESTIONS).flatMap(([question, answer]) => {
    const found = index
      .search(question)
      .slice(0, VISIBLE_RESULTS)
      .map(({ id }) => id);
    return found.some((id) => id.includes(answer))
      ? []
      : `"${question}" should find ${answer}, but finds ${found.join(', ')}`;
  });
  if (unanswered.length > 0) throw new Error(unanswered.join('\n'));
}
