// Setup offers access to the status page, and opens nothing unasked.

import assert from 'node:assert/strict';
import type { SetupContext, SetupFlags } from '../../../src/cli/setup-options.ts';
import { adviseOnWebAccess, offerWebAccess } from '../../../src/cli/setup-web.ts';
import { ssconfPath } from '../../../src/ganeti/ssconf.ts';
import { editConfigFile, parseConfigFile } from '../../../src/setup/config-file.ts';
import { onMachine } from '../ganeti/on-machine.ts';

const SSCONF = {
  master_node: 'h1',
  node_list: 'h1',
  master_candidates: 'h1',
  offline_nodes: '',
  cluster_tags: '',
  master_ip: '192.0.2.100',
  node_primary_ips: 'h1 192.0.2.11',
  node_secondary_ips: 'h1 192.0.2.11',
};

interface Session {
  readonly from?: string;
  readonly flags?: SetupFlags;
  readonly file?: string;
  readonly declines?: true;
}

/** The session, then what `web.allow` becomes, then the value in the command that setup prints at its end. */
const CASES: Record<string, readonly [Session, allowed: readonly string[] | undefined, advised?: string]> = {
  'allows the SSH client of a person who agrees': [{ from: '203.0.113.9' }, ['203.0.113.9']],
  'stores an IPv6 address that ends with a colon': [{ from: '2001:db8::' }, ['2001:db8::']],
  'only advises a person who declines': [{ from: '203.0.113.9', declines: true }, undefined, '203.0.113.9'],
  'only advises with --yes': [{ from: '203.0.113.9', flags: { yes: true } }, undefined, '203.0.113.9'],
  'only advises at the console': [{}, undefined, 'NETWORK'],
  'only advises a person who comes from a node': [{ from: '192.0.2.11' }, undefined, 'NETWORK'],
  'is silent in a hook': [{ from: '203.0.113.9', flags: { nodesOnly: true } }, undefined],
  'is silent if the list is empty': [{ from: '203.0.113.9', file: 'web: {allow: []}' }, []],
  'is silent if the port is closed': [{ from: '203.0.113.9', file: 'web: {port: 0}' }, undefined],
};

for (const [title, [{ from, flags, file = '', declines }, allowed, advised]] of Object.entries(CASES)) {
  onMachine(`the offer of the status page ${title}`, async (machine) => {
    for (const [key, text] of Object.entries(SSCONF)) machine.put(ssconfPath(key), text);
    let printed = '';
    const print = (text: string): void => {
      printed += text;
    };
    const env = { ...machine.env, vars: from ? { SSH_CONNECTION: `${from} 50000 192.0.2.11 22` } : {} };
    const io = { print, confirm: async () => !declines };
    const context = { ...flags, env, io } as unknown as SetupContext;

    const edits = await offerWebAccess(context, parseConfigFile(file).entries);
    const { entries } = parseConfigFile(editConfigFile(file, edits ?? {}));
    adviseOnWebAccess(context, entries);

    assert.deepEqual(entries['web.allow'], allowed);
    assert.equal(/--set web\.allow\+=(\S+)/.exec(printed)?.[1], advised);
  });
}
