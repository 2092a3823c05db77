// The command line of `gnt-ha setup`. Each option that takes a value edits the configuration file.

import { Command, InvalidArgumentError, Option } from 'commander';
import type { CommandIo, Env } from '../env/env.ts';
import { SETUP_EXAMPLE_FILE, SETUP_YAML_FILE } from '../env/paths.ts';
import {
  CONFIG_KEYS,
  explainUnknownKey,
  toFenceDeviceConfigKey,
  VALIDATION_RULE_BY_CONFIG_KEY,
} from '../setup/rules/config-schema.ts';
import type { ConfigFileEdits } from '../setup/rules/config-values.ts';
import type { DrbdHandlerSetupFacts } from '../setup/rules/drbd.ts';
import type { SetupFacts } from '../setup/rules/facts.ts';
import type { SetupCaller, SetupSettings } from '../setup/settings.ts';
import type { DryRunAndYesFlags } from './shared.ts';

/** The parsed options of `gnt-ha setup`. */
export interface SetupFlags extends DryRunAndYesFlags {
  readonly mode?: string;
  readonly fence?: string;
  readonly bmc?: ConfigFileEdits;
  readonly user?: string;
  readonly passwordFile?: string;
  readonly autorepair?: string;
  readonly notify?: readonly string[];
  readonly set?: ConfigFileEdits;
  readonly undo?: boolean;
  readonly report?: boolean;
  readonly nodesOnly?: boolean;
}

/** The options of `gnt-ha setup`, and the facts that it has collected from the nodes. */
export interface SetupContext extends SetupFlags {
  readonly env: Env;
  readonly io: CommandIo;
  readonly facts: SetupFacts & { readonly drbd: DrbdHandlerSetupFacts };
}

/** The context of a `gnt-ha setup` that applies the configuration file, as opposed to `--undo`. */
export interface SetupContextWithSettings extends SetupContext {
  readonly settings: SetupSettings;
  /**
   * Whether the cluster is to be armed, that is, to fence and recover failed nodes automatically. In observe
   * mode, the fence devices are neither configured nor tested.
   */
  readonly isArmed: boolean;
  /**
   * Whether the settings contain BMC addresses that the administrator has not reviewed. This happens only in
   * a dry run. The fence devices are then not tested.
   */
  readonly isUnconfirmed: boolean;
}

const DESCRIPTION = `Apply the configuration file ${SETUP_YAML_FILE} to all nodes, and check the result. Run it on the Ganeti master. It shows its plan and asks first. The options edit that file, so you need each of them only once. Use gnt-node add to add a node later. All settings are listed in ${SETUP_EXAMPLE_FILE}`;

const BMC_HELP =
  'BMC addresses as NODE=ADDRESS[:PORT],... or a network such as 10.0.9.0/24, to accept any detected address in it (default: detect them and ask)';

/** Defines the command `gnt-ha setup` with its options. */
export function defineSetupCommand(): Command {
  const command = new Command('setup')
    .description(DESCRIPTION)
    .addOption(
      new Option('--mode <mode>', 'only report failures, or also fence and recover').choices([
        'observe',
        'armed',
      ]),
    )
    .option('--fence <agent>', 'fence agent, such as ipmilan or redfish; implies --mode armed')
    .option('--user <name>', 'user name for the BMCs')
    .option('--password-file <file>', 'file with the password for the BMCs')
    .option('--bmc <list>', BMC_HELP, addBmcs)
    .addOption(
      new Option(
        '--autorepair <policy>',
        'allowed repairs; failover restarts instances on other nodes, and reinstall also erases those that cannot fail over',
      ).choices(CONFIG_KEYS['repairs.policy'].values),
    )
    .option(
      '--notify <target>',
      'send notifications to mailto:ADDRESS or to the URL of a webhook, in place of the earlier targets (repeatable)',
      (target, before: readonly string[] = []) => (target === '' ? before : [...before, target]),
    )
    .option(
      '--set <key=value>',
      'change any setting, such as fencing.devices.0.options.cipher=3 for the first device; an empty value removes it, and += extends a list (repeatable)',
      addSetting,
    );

  const editing = command.options.map((option) => option.attributeName());
  return command
    .option('-n, --dry-run', 'show drift and every planned command, and change nothing')
    .option(
      '-y, --yes',
      'apply the plan without asking; does not confirm proposed BMC addresses, or re-arm a cluster',
    )
    .addOption(
      new Option('--undo', 'remove ganeti-ha from Pacemaker; instances keep running').conflicts(editing),
    )
    .addOption(new Option('--nodes-only', "for Ganeti's hooks").conflicts([...editing, 'undo']).hideHelp())
    .addOption(new Option('--report', 'for setup on the master').conflicts([...editing, 'undo']).hideHelp());
}

function addSetting(text: string, before: ConfigFileEdits = {}): ConfigFileEdits {
  const [, key, value = ''] = /^([\w.-]+\+?)=(.*)$/s.exec(text) ?? [];
  if (key === undefined) throw new InvalidArgumentError('Expected NAME=VALUE.');

  const isList = VALIDATION_RULE_BY_CONFIG_KEY.get(key.replace('+', ''))?.type === 'list';
  if (key.endsWith('+') && !isList) throw new InvalidArgumentError('Only a list can be extended with +=.');
  const unknown = isList ? undefined : explainUnknownKey(key);
  if (unknown !== undefined) throw new InvalidArgumentError(`${key}: ${unknown}`);

  const earlier = key.endsWith('+') ? (before[key] ?? []) : [];
  return { ...before, [key]: isList ? [...earlier, ...splitList(value)] : value };
}

function splitList(list: string): readonly string[] {
  return list
    .split(',')
    .map((item) => item.trim())
    .filter((item) => item !== '');
}

function addBmcs(list: string, before: ConfigFileEdits = {}): ConfigFileEdits {
  if (list.trim() === '') throw new InvalidArgumentError('Expected NODE=ADDRESS, or a network.');

  const toSetting = (item: string): string =>
    /^[\d.]+\/\d+$/.test(item)
      ? `${toFenceDeviceConfigKey(0, 'network')}=${item}`
      : toFenceDeviceConfigKey(0, 'nodes', item);
  return splitList(list).reduce((edits, item) => addSetting(toSetting(item), edits), before);
}

/** Returns who runs setup. A dry run counts as a script, because it must predict what `--yes` does. */
export function identifySetupCaller({ nodesOnly, yes, dryRun }: SetupFlags): SetupCaller {
  if (nodesOnly) return 'hook';
  return yes || dryRun ? 'script' : 'person';
}

/** Returns the changes that the options make to the configuration file. */
export function flagsToConfigFileEdits({ files }: Env, flags: SetupFlags): ConfigFileEdits {
  // The path is stored as an absolute one, because a later run has another working directory.
  const directory = files.readLink('/proc/self/cwd') ?? '.';
  const passwordFile = flags.passwordFile?.replace(/^(?=[^/])/, () => `${directory}/`);

  const values = {
    mode: flags.mode ?? (flags.fence ? 'armed' : undefined),
    [toFenceDeviceConfigKey(0, 'agent')]: flags.fence,
    [toFenceDeviceConfigKey(0, 'user')]: flags.user,
    [toFenceDeviceConfigKey(0, 'password-file')]: passwordFile,
    'repairs.policy': flags.autorepair,
    'notifications.receivers': flags.notify,
  };

  const edits: Record<string, ConfigFileEdits[string]> = {};
  for (const [key, value] of Object.entries(values)) {
    if (value !== undefined) edits[key] = value;
  }
  return { ...edits, ...flags.bmc, ...flags.set };
}
