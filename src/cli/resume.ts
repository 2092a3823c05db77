// `gnt-ha resume`: ends pauses and the settings of Pacemaker that hold ganeti-ha back, and clears Pacemaker's failures.

import { Command } from 'commander';
import { type Attempt, failure } from '../env/attempt.ts';
import type { CommandIo, Env } from '../env/env.ts';
import { operatorName } from '../env/process.ts';
import { endHindrance, findHindrances, forgetFailures } from '../maintenance/cleanup.ts';
import { activePauses, type Pause, pauseText } from '../permissions/rules/overrides.ts';
import { endPause, readOverrides } from '../permissions/stored-overrides.ts';
import { acceptOldConfiguration } from '../state/run-state.ts';
import { readMasterTime } from './pause.ts';
import { type ChangeFlags, failWith, NOT_CONFIRMED, type Subcommand } from './shared.ts';

interface Options extends ChangeFlags {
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
  run: async (env, command, terminal) => {
    const { dryRun, yes, acceptOldConfig } = command.opts<Options>();
    const ids = command.args;
    if (acceptOldConfig && (dryRun || ids.length > 0)) {
      command.error('error: --accept-old-config cannot be used with --dry-run or the ID of a pause');
    }
    const io = yes || ids.length > 0 ? { ...terminal, confirm: async () => true } : terminal;
    if (acceptOldConfig) return await acceptOldConfigHere(env, io);
    const overrides = await readOverrides(env);
    if (overrides.kind === 'unknown') {
      return failure(`Nothing was changed: ${overrides.message}. See: systemctl status pacemaker`);
    }
    const nowMs = overrides.pauses.length === 0 ? 0 : await readMasterTime(env, io);
    const pauses = activePauses(overrides.pauses, nowMs).filter(
      ({ id }) => ids.length === 0 || ids.includes(id),
    );
    const unknown = ids.find((id) => !pauses.some((pause) => pause.id === id));
    if (unknown !== undefined) {
      return failure(
        `Nothing was changed: no active pause has the ID ${unknown}. See: gnt-ha resume --dry-run`,
      );
    }
    const holds = [...(ids.length > 0 ? [] : await listSettings(env, io)), ...listPauses(env, pauses)];
    if (!dryRun) return await endHolds(env, holds, io);
    const lines = holds.map(({ text, obstacle = '' }) => `Found: ${text}. ${obstacle}`.trim());
    io.print(`${lines.join('\n') || 'Found nothing that holds ganeti-ha back.'}\n`);
    return 0;
  },
};

/** A pause, or a setting of Pacemaker. With an `obstacle`, ending it now would do harm. */
interface Restraint {
  readonly kind: 'own-pause' | 'pause' | 'setting';
  readonly text: string;
  readonly obstacle?: string | undefined;
  /** How to end only this one without a question. */
  readonly advice?: string;
  end(): Promise<Attempt>;
}

/** Many people and scripts are root on the master, so the name identifies a pause only if there is no other. */
function listPauses(env: Env, pauses: readonly Pause[]): readonly Restraint[] {
  return pauses.map((pause) => ({
    kind: pauses.length === 1 && pause.who === operatorName(env) ? 'own-pause' : 'pause',
    text: `pause ${pauseText([pause])}`,
    advice: `To end it, so that failed nodes are fenced again, run: gnt-ha resume ${pause.id}`,
    end: () => endPause(env, pause.id),
  }));
}

async function listSettings(env: Env, io: CommandIo): Promise<readonly Restraint[]> {
  const search = await findHindrances(env);
  if (search.kind === 'done') {
    return search.found.map((found) => ({ ...found, kind: 'setting', end: () => endHindrance(env, found) }));
  }
  io.warn(`Pacemaker's settings were not checked. ${search.message}\n`);
  return [];
}

/** Asks for each, because its author may still need it. Returns the exit code, which is 1 while any remains. */
async function endHolds(env: Env, holds: readonly Restraint[], io: CommandIo): Promise<number | Attempt> {
  const ended: Restraint['kind'][] = [];
  let code = 0;
  for (const { kind, text, obstacle, advice, end } of holds) {
    if (obstacle === undefined && !(await io.confirm(`Found: ${text}. Remove it?`, kind === 'own-pause'))) {
      io.warn(`Kept: ${text}. ${advice ?? 'To end everything without asking, add --yes.'}\n`);
      code = 1;
      continue;
    }
    const attempt = obstacle === undefined ? await end() : failure(obstacle);
    if (attempt.kind === 'done') {
      io.print(`Ended: ${text}.\n`);
      ended.push(kind);
    } else {
      code = failWith(io, `Not ended: ${text}. ${attempt.message}`);
    }
  }
  // A script that pauses around its work must not make Pacemaker probe all resources each time.
  if (ended.length > 0 && !ended.includes('setting')) return code;
  // What was kept may protect somebody's work in Pacemaker.
  if (ended.length < holds.length && !(await io.confirm('Let Pacemaker retry failed resources anyway?'))) {
    return code;
  }
  const cleared = await forgetFailures(env, io);
  return cleared.kind === 'failed' ? cleared : code;
}

/** Ends no pause and no setting, so that `--yes` answers only this question. */
async function acceptOldConfigHere(env: Env, io: CommandIo): Promise<Attempt> {
  if (
    !(await io.confirm('Let this node become master, although the newest changes in Ganeti may be lost?'))
  ) {
    return NOT_CONFIRMED;
  }
  const accepted = acceptOldConfiguration(env);
  return accepted.kind === 'failed' ? accepted : await forgetFailures(env, io);
}
