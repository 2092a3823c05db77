// How `gnt-ha setup` offers access to the status page, which at first answers only the nodes.

import { createNetworkFilter, isIpAddress, normalizePeerAddress } from '../env/ip-addresses.ts';
import { shell } from '../env/quote.ts';
import { readSsconf } from '../ganeti/ssconf.ts';
import { listAllowedClients } from '../monitoring/http-clients.ts';
import { advise, formatWithRemedy } from '../problems/remedy.ts';
import type { ConfigFileEdits, ConfigFileValues } from '../setup/rules/config-values.ts';
import { identifySetupCaller, type SetupContext } from './setup-options.ts';

/** Whether the administrator has neither listed who may read the status page nor closed it. An empty list counts. */
function isUndecided(entries: ConfigFileValues): boolean {
  return entries['web.allow'] === undefined && entries['web.port'] !== '0';
}

/** Returns the address from which the administrator has logged in by SSH, unless it is allowed already. */
function findRefusedSshClient({ env }: SetupContext): string | undefined {
  const [peer = ''] = env.vars.SSH_CONNECTION?.split(' ') ?? [];
  const address = normalizePeerAddress(peer);
  const ssconf = readSsconf(env.files).value;
  if (!isIpAddress(address) || ssconf === undefined) return undefined;

  const isAllowed = createNetworkFilter(listAllowedClients(ssconf));
  return isAllowed(address) ? undefined : address;
}

/**
 * Asks a person whether their own address may read the status page. Returns the edit of the configuration
 * file if they agree. `--yes` never agrees.
 */
export async function offerWebAccess(
  context: SetupContext,
  entries: ConfigFileValues,
): Promise<ConfigFileEdits | undefined> {
  const address = findRefusedSshClient(context);
  const mayAsk = identifySetupCaller(context) === 'person' && isUndecided(entries);
  if (address === undefined || !mayAsk) return undefined;

  const isConfirmed = await context.io.confirm(
    `The status page has no login, and answers only the nodes. Also allow ${address}, the address of your SSH session?`,
  );
  return isConfirmed ? { 'web.allow': [address] } : undefined;
}

/** Prints the command that allows a network to read the status page, unless the administrator has decided. */
export function adviseOnWebAccess(context: SetupContext, entries: ConfigFileValues): void {
  if (context.nodesOnly || !isUndecided(entries)) return;

  const remedy = advise(
    'To allow an address or a network, run',
    shell`gnt-ha setup --set web.allow+=${findRefusedSshClient(context) ?? 'NETWORK'}`,
  );
  context.io.print(`${formatWithRemedy('The status page and the metrics answer only the nodes', remedy)}\n`);
}
