// `gnt-ha resume`: ends pauses and the settings of Pacemaker that hold ganeti-ha back, and clears Pacemaker's failures.

import { Command } from 'commander';
import { refreshListOnNodes } from '../drbd/refresh.ts';
import { type Attempt, failure } from '../env/attempt.ts';
import type { CommandIo, Env } from '../env/env.ts';
import { formatOperatorName } from '../env/process.ts';
import { shell } from '../env/quote.ts';
import {
  clearPacemakerFailures,
  queryCibSettingsBlockingHa,
  removeCibSettingBlockingHa,
} from '../maintenance/cleanup.ts';
import { describePauses, listActivePauses, type Pause } from '../permissions/rules/overrides.ts';
import { endPause, readAdminOverrides } from '../permissions/stored-overrides.ts';
import { advise, formatRemedyForTerminal, formatWithRemedy } from '../problems/remedy.ts';
import { allowMasterWithOutdatedConfig } from '../state/run-state.ts';
import { readMasterTime } from './pause.ts';
import { type DryRunAndYesFlags, type Subcommand, USER_DID_NOT_CONFIRM_FAILURE } from './shared.ts';

interface Options extends DryRunAndYesFlags {
  readonly acceptOldConfig?: boolean;
}

export const resumeCommand: Subcommand = {
  describe: () =>
    new Command('resume')
      .description(
        "End everything that blocks automatic actions, asking about each item: pauses, and Pacemaker's maintenance mode, standbys, bans and disabled resources. It also makes Pacemaker retry failed resources, except when it ends only pauses. Without a terminal it ends only your own pause, and only if there is no other pause. Exits with 1 if any item remains. Needs no master.",
      )
      .argument('[id...]', 'end only these pauses, without asking')
      .option('-n, --dry-run', 'list what blocks automatic actions, and change nothing')
      .option('-y, --yes', 'end everything without asking, no matter who set it')
      .option(
        '--accept-old-config',
        "instead, let this node become master within ten minutes, although an unreachable node may have a newer copy of Ganeti's configuration",
      ),
  run: resume,
};

async function resume(env: Env, command: Command, terminal: CommandIo): Promise<number | Attempt> {
  const { dryRun, yes, acceptOldConfig } = command.opts<Options>();
  const ids = command.args;
  if (acceptOldConfig && (dryRun || ids.length > 0)) {
    command.error('error: --accept-old-config cannot be used with --dry-run or the ID of a pause');
  }

  const io = yes || ids.length > 0 ? { ...terminal, confirm: async () => true } : terminal;
  if (acceptOldConfig) return await acceptOldConfigHere(env, io);

  const result = await readAdminOverrides(env);
  if (result.kind === 'unknown') {
    return failure(
      formatWithRemedy(`Nothing was changed: ${result.message}`, advise('See', 'systemctl status pacemaker')),
    );
  }
  const overrides = result.value;

  const nowMs = overrides.pauses.length === 0 ? 0 : await readMasterTime(env, io);
  const pauses = listActivePauses(overrides.pauses, nowMs).filter(
    ({ id }) => ids.length === 0 || ids.includes(id),
  );
  const unknown = ids.find((id) => !pauses.some((pause) => pause.id === id));
  if (unknown !== undefined) {
    return failure(
      formatWithRemedy(
        `Nothing was changed: no active pause has the ID ${unknown}`,
        advise('See', 'gnt-ha resume --dry-run'),
      ),
    );
  }

  const settings = ids.length > 0 ? [] : await listSettings(env, io);
  const restraints = [...settings, ...listPauses(env, pauses)];
  if (!dryRun) return await endRestraints(env, restraints, io);

  const lines = restraints.map(({ text, obstacle = '' }) => `Found: ${text}. ${obstacle}`.trim());
  io.print(`${lines.join('\n') || 'Found nothing that holds ganeti-ha back.'}\n`);
  return 0;
}

/** A pause or a setting of Pacemaker that blocks automatic actions. */
interface Restraint {
  readonly kind: 'own-pause' | 'pause' | 'setting';
  readonly text: string;
  /** Why this pause or Pacemaker setting must not be ended now. Undefined if ending it is safe. */
  readonly obstacle?: string | undefined;
  /** A hint on how to end only this pause: `gnt-ha resume ID`. */
  readonly advice?: string;
  end(): Promise<Attempt>;
}

/**
 * Converts pauses to the items that `gnt-ha resume` offers to end.
 *
 * A pause of the kind `own-pause` may be ended unattended. It must have the caller's user name, and be the
 * only pause. The name alone proves little, because many people and scripts run as root.
 */
function listPauses(env: Env, pauses: readonly Pause[]): readonly Restraint[] {
  return pauses.map((pause) => ({
    kind: pauses.length === 1 && pause.who === formatOperatorName(env) ? 'own-pause' : 'pause',
    text: `pause ${describePauses([pause])}`,
    advice: formatRemedyForTerminal(
      advise('To end it, so that failed nodes are fenced again, run', shell`gnt-ha resume ${pause.id}`),
    ),
    end: () => endPause(env, pause.id),
  }));
}

async function listSettings(env: Env, io: CommandIo): Promise<readonly Restraint[]> {
  const search = await queryCibSettingsBlockingHa(env);
  if (search.kind === 'ok') {
    return search.value.map((found) => ({
      ...found,
      kind: 'setting',
      end: () => removeCibSettingBlockingHa(env, found),
    }));
  }

  io.warn(`Pacemaker's settings were not checked. ${search.message}\n`);
  return [];
}

/**
 * Ends the pauses and Pacemaker settings that block automatic actions, and clears Pacemaker's resource
 * failures. Returns the exit code, which is 1 if any pause or setting remains.
 */
async function endRestraints(
  env: Env,
  restraints: readonly Restraint[],
  io: CommandIo,
): Promise<number | Attempt> {
  const ended: Restraint['kind'][] = [];
  for (const restraint of restraints) {
    const hasEnded = await offerToEnd(restraint, io);
    if (hasEnded) ended.push(restraint.kind);
  }

  // This only saves up to 20 seconds, in which a failover of a DRBD instance would still need a consent.
  if (ended.length > 0) await refreshListOnNodes(env);

  const haveAllEnded = ended.length === restraints.length;
  const code = haveAllEnded ? 0 : 1;

  // Skip `crm_resource --cleanup` if only pauses were ended. Scripts wrap their work in `gnt-ha pause` and
  // `gnt-ha resume`, and Pacemaker should not probe all resources each time.
  const haveOnlyPausesEnded = ended.length > 0 && !ended.includes('setting');
  if (haveOnlyPausesEnded) return code;

  // Ask before the resource cleanup if a pause or Pacemaker setting was kept, because another administrator
  // may still be working on the cluster.
  const mayRetry = haveAllEnded || (await io.confirm('Let Pacemaker retry failed resources anyway?'));
  if (!mayRetry) return code;

  const cleared = await clearPacemakerFailures(env, io);
  return cleared.kind === 'failed' ? cleared : code;
}

/**
 * Offers to end one pause or Pacemaker setting, and returns whether it has ended.
 *
 * The administrator is asked first, because whoever set it may still need it.
 */
async function offerToEnd({ kind, text, obstacle, advice, end }: Restraint, io: CommandIo): Promise<boolean> {
  if (obstacle !== undefined) {
    io.warn(`Not ended: ${text}. ${obstacle}\n`);
    return false;
  }

  const isConfirmed = await io.confirm(`Found: ${text}. Remove it?`, kind === 'own-pause');
  if (!isConfirmed) {
    io.warn(`Kept: ${text}. ${advice ?? 'To end everything without asking, add --yes.'}\n`);
    return false;
  }

  const attempt = await end();
  if (attempt.kind === 'failed') {
    io.warn(`Not ended: ${text}. ${attempt.message}\n`);
    return false;
  }

  io.print(`Ended: ${text}.\n`);
  return true;
}

/**
 * Implements `--accept-old-config`: lets this node become master although its Ganeti configuration may be
 * outdated. No pause or Pacemaker setting is ended, even with `--yes`.
 */
async function acceptOldConfigHere(env: Env, io: CommandIo): Promise<Attempt> {
  const isConfirmed = await io.confirm(
    'Let this node become master, although the newest changes in Ganeti may be lost?',
  );
  if (!isConfirmed) return USER_DID_NOT_CONFIRM_FAILURE;

  const accepted = allowMasterWithOutdatedConfig(env);
  return accepted.kind === 'failed' ? accepted : await clearPacemakerFailures(env, io);
}
