// `gnt-ha report --bug`: saves the facts about nodes and instances, so that any host can repeat the decisions.

import { Command } from 'commander';
import * as v from 'valibot';
import type { Snapshot } from '../cluster/rules/snapshot.ts';
import type { Env } from '../env/env.ts';
import { messageOf } from '../env/format.ts';
import { decideStartNow, type Inspection, inspect } from '../health/inspect.ts';
import { isMissing, type RoleSnapshot } from '../master/rules/role.ts';
import { decide } from '../nodes/rules/plan.ts';
import type { RepairFacts } from '../repair/facts.ts';
import { observeRepairs } from '../repair/pass.ts';
import { failWith, type Subcommand } from './shared.ts';

/** Changes when a snapshot of an older version can no longer be decided on. */
const FORMAT = 'ganeti-ha snapshot 2';

const FILE = v.object({
  format: v.literal(FORMAT),
  gaps: v.array(v.string()),
  snapshot: v.looseObject({}),
  role: v.optional(v.looseObject({})),
  repairs: v.optional(v.looseObject({})),
});

/** What a file holds. `repairs` is missing if the instances were not known, as on any node but the master. */
export interface Saved extends Inspection {
  readonly repairs?: RepairFacts | undefined;
}

/** Ten thousand instances need about 10 MiB. */
const MAX_BYTES = 256 * 1024 * 1024;

/** Only facts are saved, never Ganeti's own objects: those have the parameters of hypervisors and operating systems. */
function formatSnapshot({ snapshot, role, gaps, repairs }: Saved): string {
  return `${JSON.stringify({ format: FORMAT, gaps, snapshot, role: role?.snapshot, repairs }, toJson, 1)}\n`;
}

/** JSON has no maps, no sets and no infinity, which is the free disk space of a node without LVM. */
function toJson(_: string, value: unknown): unknown {
  if (value instanceof Map) return { map: [...value] };
  if (value instanceof Set) return { set: [...value] };
  return typeof value === 'number' && !Number.isFinite(value) ? { number: String(value) } : value;
}

function fromJson(_: string, value: unknown): unknown {
  if (typeof value !== 'object' || value === null || Object.keys(value).length !== 1) return value;
  if ('set' in value && Array.isArray(value.set)) return new Set(value.set);
  if ('map' in value && Array.isArray(value.map)) return new Map(value.map as [unknown, unknown][]);
  return 'number' in value && typeof value.number === 'string' ? Number(value.number) : value;
}

/**
 * Reads a file of `gnt-ha report --bug`, decides on it, and returns what `use` makes of that. The file may come from
 * another cluster or another version. `unusable`: why it cannot be used.
 */
export function readSnapshotFile<T>(
  { files }: Pick<Env, 'files'>,
  path: string,
  use: (saved: Saved) => T,
): T | { readonly kind: 'unusable'; readonly text: string } {
  const unusable = (why: string) =>
    ({ kind: 'unusable', text: `${path} ${why}. Write a new one: gnt-ha report --bug FILE` }) as const;
  const read = files.read(path, MAX_BYTES);
  if (read.kind !== 'text')
    return unusable(read.kind === 'missing' ? 'does not exist' : `cannot be read (${read.message})`);
  try {
    const { gaps, snapshot, role, repairs } = v.parse(FILE, JSON.parse(read.text, fromJson));
    // Only the outer structure was checked. Wrong content can only make `decide` or `use` throw.
    const stored = snapshot as unknown as Snapshot;
    const replayed = role && { role: replayRole(role as unknown as RoleSnapshot) };
    const facts = repairs as unknown as RepairFacts | undefined;
    return use({ snapshot: stored, plan: decide(stored), gaps, repairs: facts, ...replayed });
  } catch (error) {
    return unusable(`is not a snapshot that this version can read (${messageOf(error)})`);
  }
}

function replayRole(snapshot: RoleSnapshot): NonNullable<Inspection['role']> {
  const decision = decideStartNow(snapshot);
  if (isMissing(decision)) throw new Error(`the fact ${decision.missing} is missing`);
  return { snapshot, decision };
}

export const snapshotCommand: Subcommand = {
  describe: () =>
    new Command('snapshot')
      .description(
        'save all facts about nodes and instances to a file, for a bug report. It contains names, addresses and tags, but no keys or passwords. `gnt-ha why --from FILE NODE` and `gnt-ha why --from FILE INSTANCE` repeat the decisions on any host',
      )
      .argument('<file>', 'the file to write; an existing one is replaced'),
  run: async (env, command, io) => {
    const [path = ''] = command.args;
    const { kind } = env.files.lstat(path);
    if (kind !== 'missing' && kind !== 'file') {
      io.warn(`${path} is no plain file, so it was not replaced. Nothing was saved. Name another file.\n`);
      return 1;
    }
    const inspected = await inspect(env, true);
    if (inspected.kind === 'no-cluster') return failWith(io, inspected.text, 3);
    const { evidence } = inspected.parameters;
    const observed = await observeRepairs({ env, evidence, trigger: 'snapshot', unattended: true });
    const repairs = observed.kind === 'done' ? observed.facts : undefined;
    const written = env.files.write(path, formatSnapshot({ ...inspected.inspection, repairs }));
    if (written.kind === 'failed') return failWith(io, `${path} was not written: ${written.message}`);
    io.print(`Saved: ${path}. To use it on any host: gnt-ha why --from ${path} NODE\n`);
    io.print(
      repairs === undefined
        ? 'It has no instances, because only a working master knows them. See: gnt-ha status --all\n'
        : `For the instances: gnt-ha status --all --from ${path}\n`,
    );
    return 0;
  },
};
