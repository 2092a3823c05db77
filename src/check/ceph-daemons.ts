// The part of the check hook that finds a node's Ceph daemons, and asks Ceph whether daemons may stop.

import * as v from 'valibot';
import type { CommandOutcome, Env } from '../env/env.ts';
import { listPids, readFileOrEmpty } from '../env/process.ts';
import { readExecutableName, readProcessOwner } from '../env/process-identity.ts';
import { describeCommandFailure } from '../env/tools.ts';
import { parseAs, parseJson } from '../ganeti/json.ts';
import { STRING_LIST_SCHEMA } from '../ganeti/luxi-table.ts';

/** The types of Ceph daemons that have an `ok-to-stop` command. No disk request depends on a manager. */
const DAEMON_TYPES = ['osd', 'mon', 'mds'] as const;

type DaemonType = (typeof DAEMON_TYPES)[number];

/** The schema of a node's host name and its Ceph daemons. */
export const CEPH_HOST_SCHEMA = v.object({
  name: v.string(),
  /** The type of each process. */
  running: v.array(v.picklist(DAEMON_TYPES)),
  /** The ID of each process, in the same order. */
  pids: v.optional(v.array(v.number())),
});

export type CephHost = v.InferOutput<typeof CEPH_HOST_SCHEMA>;

/** The schema of the request that `reportCephDaemons` answers. */
export const CEPH_DAEMONS_REQUEST_SCHEMA = v.object({ kind: v.literal('report-ceph-daemons') });

/** The schema of the request that `askCephOkToStop` answers. */
export const OK_TO_STOP_REQUEST_SCHEMA = v.object({
  kind: v.literal('ask-ok-to-stop'),
  /** The host that is about to go down. */
  host: CEPH_HOST_SCHEMA,
  /** The names of other hosts that may be down at the same time. */
  others: STRING_LIST_SCHEMA,
});

export type OkToStopRequest = v.InferOutput<typeof OK_TO_STOP_REQUEST_SCHEMA>;

/**
 * The schema of Ceph's answer to the question whether daemons may stop:
 * - `yes`: the text lists the daemons.
 * - `no`: the text is Ceph's reason.
 * - `unknown`: there is no answer now, but there may be one later.
 * - `cannot-ask`: this node will get no answer until an administrator changes something.
 */
export const OK_TO_STOP_ANSWER_SCHEMA = v.object({
  kind: v.picklist(['yes', 'no', 'unknown', 'cannot-ask']),
  text: v.string(),
});

export type OkToStopAnswer = v.InferOutput<typeof OK_TO_STOP_ANSWER_SCHEMA>;

/** The fixed IDs of the user `ceph`: in cephadm's containers and Red Hat's packages, and in Debian's packages. */
const CEPH_UIDS = [167, 64_045];

/**
 * Lists the Ceph daemons that run on this host, without contacting Ceph. Packaged daemons and those in
 * cephadm's containers have different units and folders, but the same executables, and run as `ceph` or root.
 */
export function reportCephDaemons(env: Env): CephHost {
  const localUid = /^ceph:[^:]*:(\d+):/m.exec(readFileOrEmpty(env, '/etc/passwd'))?.[1];
  const owners = [env.host.uid, ...CEPH_UIDS, Number(localUid)];

  const daemons = listPids(env).flatMap((pid) => {
    const executable = readExecutableName(env, pid);
    const type = DAEMON_TYPES.find((name) => executable === `ceph-${name}`);
    return type !== undefined && owners.includes(readProcessOwner(env, pid) ?? -1) ? [{ type, pid }] : [];
  });
  return {
    name: env.host.nodename,
    running: daemons.map(({ type }) => type),
    pids: daemons.map(({ pid }) => pid),
  };
}

/** Names the processes of a host's daemons, as in `ceph-osd (PID 901)`. */
export function describeCephProcesses({ running, pids }: CephHost): string {
  const texts = running.map(
    (type, index) => `ceph-${type}${pids === undefined ? '' : ` (PID ${pids[index]})`}`,
  );
  return texts.join(', ');
}

/** The ID of a daemon. It becomes an argument of `ceph`, so it must not look like an option. */
const DAEMON_ID = v.union([v.number(), v.pipe(v.string(), v.regex(/^\w[\w.-]*$/))]);

const IDS_BY_HOST = v.optional(v.record(v.string(), v.array(DAEMON_ID)), {});

/** The output of `ceph node ls`. */
const INVENTORY = v.object({ osd: IDS_BY_HOST, mon: IDS_BY_HOST, mds: IDS_BY_HOST });

/** The timeout of one `ceph` command. Two of them in a row must fit into the hook's 40 s. */
const TIMEOUT_MS = 15_000;

/** Asks Ceph whether all daemons of these hosts may stop at the same time. Changes nothing. */
export async function askCephOkToStop(env: Env, { host, others }: OkToStopRequest): Promise<OkToStopAnswer> {
  const listed = await env.run({
    program: 'ceph',
    args: ['node', 'ls', '--format=json'],
    timeoutMs: TIMEOUT_MS,
  });
  if (listed.kind !== 'exited' || listed.code !== 0) return classifyFailure('node ls', listed);

  const inventory = parseAs(INVENTORY, parseJson(listed.stdout));
  if (inventory === undefined) return { kind: 'cannot-ask', text: 'ceph node ls gave an unknown answer' };

  // A daemon that Ceph does not list may belong to another Ceph cluster, for which the answer would not hold.
  const unlisted = DAEMON_TYPES.find((type) => {
    const processes = host.running.filter((running) => running === type);
    return processes.length > listIds(inventory[type], [host.name]).length;
  });
  if (unlisted !== undefined) {
    return {
      kind: 'cannot-ask',
      text: `${host.name} runs a ceph-${unlisted} that ceph node ls does not list`,
    };
  }

  const groups = DAEMON_TYPES.map((type) => ({
    type,
    ids: listIds(inventory[type], [host.name, ...others]),
  }));
  const answers = await Promise.all(
    groups.filter(({ ids }) => ids.length > 0).map(({ type, ids }) => askAboutDaemons(env, type, ids)),
  );

  const obstacle = answers.find(({ kind }) => kind === 'no') ?? answers.find(({ kind }) => kind !== 'yes');
  return obstacle ?? { kind: 'yes', text: answers.map(({ text }) => text).join(', ') };
}

/** Returns the IDs of the daemons on these hosts. Ceph knows a host by its short or by its full name. */
function listIds(idsByHost: v.InferOutput<typeof IDS_BY_HOST>, hosts: readonly string[]): readonly string[] {
  const shorten = (name: string): string => name.toLowerCase().replace(/\..*/, '');
  const wanted = new Set(hosts.map(shorten));

  return Object.entries(idsByHost)
    .filter(([name]) => wanted.has(shorten(name)))
    .flatMap(([, ids]) => ids.map(String));
}

async function askAboutDaemons(env: Env, type: DaemonType, ids: readonly string[]): Promise<OkToStopAnswer> {
  const outcome = await env.run({
    program: 'ceph',
    args: [type, 'ok-to-stop', ...ids],
    timeoutMs: TIMEOUT_MS,
  });
  if (outcome.kind === 'exited' && outcome.code === 0) {
    return { kind: 'yes', text: ids.map((id) => `${type}.${id}`).join(', ') };
  }

  // The monitors have just answered, but a manager answers for the OSDs. Without one, the command hangs.
  if (type === 'osd' && outcome.kind === 'timed-out') {
    return { kind: 'unknown', text: 'ceph osd ok-to-stop: no answer in time; it needs a running ceph-mgr' };
  }
  return classifyFailure(`${type} ok-to-stop`, outcome);
}

/** The meanings of the exit codes of `ceph`, most of which are errno values. Other codes mean `unknown`. */
const EXIT_CODES: Readonly<Record<number, OkToStopAnswer['kind']>> = {
  // The configuration or the keyring is missing.
  1: 'cannot-ask',
  // EACCES
  13: 'cannot-ask',
  // EBUSY
  16: 'no',
};

const MAX_REASON_LENGTH = 300;

function classifyFailure(command: string, outcome: CommandOutcome): OkToStopAnswer {
  if (outcome.kind === 'not-found') return { kind: 'cannot-ask', text: describeCommandFailure(outcome) };
  if (outcome.kind !== 'exited') {
    return { kind: 'unknown', text: `ceph ${command}: ${describeCommandFailure(outcome)}` };
  }

  // The error is in the last line. Ceph's log lines may precede it.
  const lastLine = outcome.stderr.trim().split('\n').at(-1) || `exit code ${outcome.code}`;
  const reason = lastLine.replaceAll(/\p{Cc}/gu, ' ').slice(0, MAX_REASON_LENGTH);
  return { kind: EXIT_CODES[outcome.code] ?? 'unknown', text: `ceph ${command}: ${reason}` };
}
