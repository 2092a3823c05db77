// The command line of `ganeti-maintd`.

import { Command } from 'commander';

export interface MaintenanceOptions {
  readonly foreground?: true;
  readonly debug?: true;
  readonly port: number;
  readonly bind?: string;
  readonly showReports?: true;
  /** `false` with `--no-voting`. */
  readonly voting: boolean;
  readonly yesDoIt?: true;
  readonly log?: string;
}

/** The port of Ganeti's design for this daemon (Constants.hs, defaultMaintdPort). */
const PORT = 1816;

/** Describes the command line of the maintenance daemon, for its help and its man page. */
export function describeMaintenanceDaemon(): Command {
  return new Command('ganeti-maintd')
    .description('repairs instances and empties failing nodes, as long as this node is the Ganeti master')
    .option('-f, --foreground', 'do not run in the background, and log to standard error')
    .option('-d, --debug', 'log each pass')
    .option('-p, --port <port>', 'TCP port for HTTP requests; 0: none', Number, PORT)
    .option('-b, --bind <address>', 'address to listen on; default: the master IP; 0.0.0.0: all addresses')
    .option('--show-reports', 'let everybody read the whole reports of diagnose scripts in /1/status')
    .option('--no-voting', 'start even if the other nodes do not confirm that this node is the master')
    .option('--yes-do-it', 'needed for --no-voting')
    .option('--log <file>', 'with -f: log to this file instead of standard error');
}
