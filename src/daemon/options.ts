// The command line of `ganeti-maintd`.

import { Command } from 'commander';
import { listIgnoredTags, readSetting } from '../cluster/rules/setting-tags.ts';
import type { Env } from '../env/env.ts';
import type { ListenAddress } from '../env/http-server.ts';

/** The parsed options of `ganeti-maintd`. */
export interface MaintdOptions {
  readonly foreground?: true;
  readonly debug?: true;
  readonly port?: number;
  readonly bind?: string;
  /** Whether the daemon starts only if most nodes name this node as master. False with `--no-voting`. */
  readonly voting: boolean;
  readonly yesDoIt?: true;
  readonly log?: string;
}

/** The default TCP port that upstream Ganeti assigns to ganeti-maintd (Constants.hs, defaultMaintdPort). */
const MAINTD_PORT = 1816;

const LOOKUP_TIMEOUT_MS = 2_000;

/** Looks up the daemon's port in the services database, as Ganeti's daemons do, or returns the default. */
export async function lookUpPort({ run }: Pick<Env, 'run'>): Promise<number> {
  const args = ['services', 'ganeti-maintd/tcp'];
  const outcome = await run({ program: 'getent', args, timeoutMs: LOOKUP_TIMEOUT_MS });
  const found = outcome.kind === 'exited' ? /^\S+\s+(\d{1,5})\/tcp\b/.exec(outcome.stdout)?.[1] : undefined;
  return found === undefined ? MAINTD_PORT : Number(found);
}

/**
 * Returns the address and port of the HTTP server, or undefined if it is off. Command-line options override
 * the settings in the cluster tags.
 */
export function chooseListenAddress(
  tags: readonly string[],
  options: Pick<MaintdOptions, 'bind' | 'port'>,
  defaults: ListenAddress,
): ListenAddress | undefined {
  const host = options.bind ?? readSetting(tags, 'web.address') ?? defaults.host;
  const port = options.port ?? readSetting(tags, 'web.port') ?? defaults.port;

  // Keep the HTTP server off if an `ocf:web:` cluster tag is invalid. Falling back to the defaults could open
  // a port that was meant to be closed, or listen on the wrong address.
  const isUnclear = listIgnoredTags(tags.filter((tag) => tag.startsWith('ocf:web:'))).length > 0;
  return port === 0 || isUnclear ? undefined : { host, port };
}

/** Describes the command line of the maintenance daemon, for its help and its man page. */
export function createMaintdCommand(): Command {
  return new Command('ganeti-maintd')
    .description('repairs instances and empties failing nodes, as long as this node is the Ganeti master')
    .option('-f, --foreground', 'do not run in the background, and log to standard error')
    .option('-d, --debug', 'log each pass')
    .option(
      '-p, --port <port>',
      `TCP port for HTTP requests; 0: none; default: web.port, ganeti-maintd in the services database, or ${MAINTD_PORT}`,
      Number,
    )
    .option(
      '-b, --bind <address>',
      'address to listen on; default: web.address, or the master IP; 0.0.0.0: all addresses',
    )
    .option('--no-voting', 'start even if the other nodes do not confirm that this node is the master')
    .option('--yes-do-it', 'needed for --no-voting')
    .option('--log <file>', 'with -f: log to this file instead of standard error');
}
