// The list of the subcommands of `gnt-ha`, and the code that parses a command line and runs one.

import { Command, CommanderError } from 'commander';
import type { CommandIo, Env, LogLevel } from '../env/env.ts';
import { checkCommand } from './check.ts';
import { fenceCommand } from './fence.ts';
import { EXIT_STATUS, FIRST_STEPS, findHelp } from './help.ts';
import { incidentsCommand } from './incidents.ts';
import { maintenanceCommand, readmitCommand, rehearseCommand, switchoverCommand } from './maintenance.ts';
import { pauseCommand } from './pause.ts';
import { recoverCommand } from './recover.ts';
import { repairCommand } from './repair.ts';
import { reportCommand } from './report.ts';
import { resumeCommand } from './resume.ts';
import { setupCommand } from './setup.ts';
import { failWith, type Subcommand, USAGE_ERROR } from './shared.ts';
import { statusCommand } from './status.ts';
import { overwriteText, type Terminal } from './terminal.ts';
import { whyCommand } from './why.ts';

/** In the order of the help and the man page. */
export const SUBCOMMANDS: readonly Subcommand[] = [
  setupCommand,
  checkCommand,
  rehearseCommand,
  statusCommand,
  reportCommand,
  whyCommand,
  incidentsCommand,
  recoverCommand,
  readmitCommand,
  repairCommand,
  fenceCommand,
  maintenanceCommand,
  switchoverCommand,
  pauseCommand,
  resumeCommand,
];

/** The user and the terminal. */
interface Caller extends Pick<CommandIo, 'confirm' | 'interrupted'> {
  /** Undefined if standard output is not a terminal. */
  terminal(): Terminal | undefined;
  /** Version of this program, for `--version`. A second line names the bundled runtime. */
  readonly version: string;
}

const NOBODY: Caller = {
  version: 'unknown',
  terminal: () => undefined,
  confirm: async (_question, unattended = false) => unattended,
  interrupted: () => new Promise(() => {}),
};

/**
 * Runs `gnt-ha` and returns its exit code and output. Usage errors return 2, or the subcommand's own code. With
 * `live`, each text is passed on at once and the returned output is empty. Without a caller, it behaves as
 * without a terminal.
 */
export async function runCommandLine(
  env: Env,
  args: readonly string[],
  live?: (stream: 'stdout' | 'stderr', text: string) => void,
  { version, terminal, ...person }: Caller = NOBODY,
) {
  const out = { stdout: '', stderr: '' };
  const write = (stream: 'stdout' | 'stderr', text: string): void => {
    if (live === undefined) {
      out[stream] += text;
    } else {
      live(stream, text);
    }
  };
  const hasColours = terminal() !== undefined && !env.vars.NO_COLOR && env.vars.TERM !== 'dumb';
  const show = (text: string, colour?: (text: string) => string): void =>
    write('stdout', hasColours && colour !== undefined ? colour(text) : text);
  const print: CommandIo['print'] = (text, colour) => show(replaceControlCharacters(text), colour);
  const warn = (text: string): void => write('stderr', replaceControlCharacters(text));
  const redraw: CommandIo['redraw'] = (text, colour) =>
    show(overwriteText(replaceControlCharacters(text), terminal()), colour);
  const io: CommandIo = { print, warn, redraw, ...person };
  const safeEnv = {
    ...env,
    log: (level: LogLevel, text: string) => env.log(level, replaceControlCharacters(text)),
  };
  const code = await runSubcommand(safeEnv, args, version, io);
  return { code, ...out };
}

function describeProgram(version: string, io: CommandIo): Command {
  return (
    new Command('gnt-ha')
      .description('High availability for Ganeti. Run it as root, preferably on the Ganeti master.')
      .version(`ganeti-ha ${version}`)
      .showHelpAfterError('See: gnt-ha --help')
      .exitOverride()
      // Options after a subcommand belong to the subcommand, even if its parent has an option of the same name.
      .enablePositionalOptions()
      .commandsGroup('More:')
      .configureHelp({ subcommandTerm: (command) => command.name() })
      .helpCommand('help [command]', 'show the options of a command, with examples')
      .addHelpText('after', `\nFirst steps:\n${FIRST_STEPS}\n\nExit status:\n${EXIT_STATUS}`)
      .configureOutput({ writeOut: (text) => io.print(text), writeErr: io.warn })
  );
}

/** Parses the arguments, runs the subcommand that they name, and returns the exit code. */
async function runSubcommand(
  env: Env,
  args: readonly string[],
  version: string,
  io: CommandIo,
): Promise<number> {
  const program = describeProgram(version, io);
  let code = 0;
  let usageCode = USAGE_ERROR;
  const add = (to: Command, subcommand: Subcommand): void => {
    const command = subcommand.describe().copyInheritedSettings(to);
    command.exitOverride((error) => {
      usageCode = subcommand.usageCode ?? USAGE_ERROR;
      throw error;
    });
    const name = to === program ? command.name() : `${to.name()} ${command.name()}`;
    const { group, summary, examples } = findHelp(name);
    if (to === program) command.helpGroup(group);
    command.summary(summary).addHelpText('after', ['\nExamples:', ...examples].join('\n  '));
    command.showHelpAfterError(`See: gnt-ha ${name} --help`);
    for (const child of subcommand.subcommands ?? []) add(command, child);
    command.action(async () => {
      const result = await subcommand.run(env, command, io).catch((error: unknown) => {
        if (error instanceof CommanderError || subcommand.usageCode === undefined) throw error;
        // Node would exit with 1, which a monitoring system takes for a mere warning.
        io.print(`UNKNOWN: ${String(error)}\n`);
        return subcommand.usageCode;
      });
      if (typeof result === 'number') {
        code = result;
      } else if (result.kind === 'failed') {
        code = failWith(io, result.message);
      }
    });
    to.addCommand(command);
  };
  for (const subcommand of SUBCOMMANDS) add(program, subcommand);
  try {
    await program.parseAsync([...args], { from: 'user' });
  } catch (error) {
    if (!(error instanceof CommanderError)) throw error;
    code = error.exitCode === 0 ? 0 : usageCode;
  }
  return code;
}

/** Names, tags and reasons were written by other users. Control characters in them must not reach the terminal. */
function replaceControlCharacters(text: string): string {
  return text.replace(/[\0-\x08\x0b-\x1f\x7f-\x9f]/g, '?');
}
