// Decides how the configuration file and the secrets that it names get to each node, and whose copies are the newest.

import { failure, type Result } from '../../env/attempt.ts';
import { listSome } from '../../env/format.ts';
import { BMC_PASSWORD_FILE, SETUP_FILE, SETUP_RECORD, WEBHOOK_FILE_PREFIX } from '../../env/paths.ts';
import { isEdited, type SetupRecord } from '../../state/setup-record.ts';
import type { SetupFacts, SetupNode, SetupStep } from './facts.ts';
import { copyTo, isRemoteNow, reportOfMaster, runOn } from './remote.ts';

/** A file that setup keeps equal on all nodes, as it shall be. */
export interface SharedFile {
  /** The file that an administrator has named. The path of the copy itself, if there is no other. */
  readonly source: string;
  readonly content: string;
  readonly hash: string;
}

/** By path. */
export type Copies = ReadonlyMap<string, SharedFile>;

/**
 * Returns the node whose files count. That is the master, unless it has no file, or was away during a setup. Its old
 * file would undo that setup. Fails if somebody has edited that old file, because one of two changes would be lost.
 * Only master candidates count: Ganeti trusts no other node to command the cluster, and a node can claim any time.
 */
export function chooseNewest(facts: SetupFacts): Result<SetupNode> {
  const rank = ({ name, report }: SetupNode): number =>
    (report?.copies[SETUP_FILE] === undefined ? 0 : 2) + Number(name === facts.self);
  const master = reportOfMaster(facts);
  const cluster = master?.record?.cluster ?? facts.clusterName;
  const [node] = facts.nodes
    .filter(({ name, isCandidate }) => isCandidate || name === facts.self)
    .filter(({ report }) => (report?.record?.cluster ?? cluster) === cluster)
    .toSorted((a, b) => timeOf(b) - timeOf(a) || rank(b) - rank(a));
  if (node === undefined || master === undefined) return failure(`${facts.self} did not answer`);
  const hash = master.copies[SETUP_FILE];
  return isEdited(hash, master.record) && hash !== node.report?.copies[SETUP_FILE]
    ? failure(
        `${facts.self} has missed a setup, and its ${SETUP_FILE} was edited. ${node.name} has the file of that setup. To use that one, delete the file here. To use this one, copy it there`,
      )
    : { kind: 'ok', value: node };
}

/** The record of this run. It is `before` itself if nothing changes. Its time grows also with a wrong clock. */
export function planRecord(
  before: SetupRecord | undefined,
  copies: Iterable<readonly [path: string, copy: Omit<SharedFile, 'content'>]>,
  { optionNames, tags }: Pick<SetupRecord, 'optionNames' | 'tags'>,
  { nowMs, cluster }: { readonly nowMs: number; readonly cluster: string },
): SetupRecord {
  const described = [...copies].map(([path, { source, hash }]) => [path, { source, hash }] as const);
  const record = {
    cluster: before?.cluster ?? cluster,
    timeMs: before?.timeMs ?? 0,
    copies: Object.fromEntries(described.toSorted(([a], [b]) => a.localeCompare(b))),
    optionNames: [...new Set([...(before?.optionNames ?? []), ...optionNames])].toSorted(),
    tags,
  };
  return JSON.stringify(record) === JSON.stringify(before)
    ? record
    : { ...record, timeMs: Math.max(nowMs, record.timeMs + 1) };
}

/**
 * Gives each node the files before a device needs them. The record comes last, so a run after an interruption finds the
 * same difference. `hasDevices`: the file describes the first fence devices. Otherwise their passwords stay.
 * `remote`: the nodes that this run makes remote nodes. Remote nodes never fence, so they keep no secret of a fence device.
 */
export function planCopies(
  facts: SetupFacts,
  { copies, record }: { readonly copies: Copies; readonly record: SetupRecord | undefined },
  hasDevices: boolean,
  remote: readonly SetupNode[],
) {
  const isWithheld = (node: SetupNode, path: string): boolean =>
    (remote.includes(node) || isRemoteNow(facts, node)) &&
    path !== SETUP_FILE &&
    !path.startsWith(WEBHOOK_FILE_PREFIX);
  const online = facts.nodes.filter(({ report }) => report !== undefined);
  const share = (file: string, content: string, isStale: (node: SetupNode) => boolean): SetupStep[] => {
    const stale = online.filter(isStale);
    const others = stale.filter(({ name }) => name !== facts.self);
    const write = { text: `write ${file}`, file, content, ...(file !== SETUP_FILE && { isSecret: true }) };
    return [...(stale.length > others.length ? [write] : []), ...copyTo(others, file)];
  };
  const files = [...copies].flatMap(([path, { content, hash }]) =>
    share(path, content, (node) => node.report?.copies[path] !== hash && !isWithheld(node, path)),
  );
  const removals = online.flatMap((node) => {
    const withheld = Object.keys(node.report?.copies ?? {}).filter((path) => isWithheld(node, path));
    const unused = [...new Set([...listUnused(node, copies, hasDevices), ...withheld])];
    const command = `rm -f ${unused.map((path) => `"${path}"`).join(' ')}`;
    return unused.length === 0 ? [] : runOn('remove secrets that are not used', [node], command);
  });
  const recordText = JSON.stringify(record);
  const isBehind = ({ report }: SetupNode): boolean => JSON.stringify(report?.record) !== recordText;
  const steps = [...files, ...removals, ...(record ? share(SETUP_RECORD, recordText, isBehind) : [])];
  return { steps, outline: steps.length === 0 ? [] : outlineCopies(facts, copies) };
}

function outlineCopies(facts: SetupFacts, copies: Copies): readonly string[] {
  const lost = facts.nodes.filter(
    ({ name, report }) =>
      name !== facts.self &&
      isEdited(report?.copies[SETUP_FILE], report?.record) &&
      report?.copies[SETUP_FILE] !== copies.get(SETUP_FILE)?.hash,
  );
  const source = chooseNewest(facts).value;
  const ignored = facts.nodes.filter((node) => !node.isCandidate && source && timeOf(node) > timeOf(source));
  const replace = (what: string, nodes: readonly SetupNode[]): readonly string[] =>
    nodes.length === 0 ? [] : [`replace ${what} on ${listSome(nodes.map(({ name }) => name))}`];
  return [
    ...(source === undefined || source.name === facts.self
      ? []
      : [`take the settings of ${source.name}, because this node has missed them`]),
    `save ${SETUP_FILE} on all nodes, with its secrets in files that only root can read`,
    ...replace('local edits of that file', lost),
    ...replace('newer settings that no master candidate has,', ignored),
  ];
}

function timeOf({ report }: SetupNode): number {
  return report?.record?.timeMs ?? 0;
}

/** Only files that setup has made. A device that the file no longer describes may still need its password. */
function listUnused({ report }: SetupNode, copies: Copies, hasDevices: boolean): readonly string[] {
  return Object.entries(report?.record?.copies ?? {}).flatMap(([path, { source }]) => {
    const isOwn = source !== path || path.includes('/webhook-');
    const isPassword = path.endsWith('-password') || (path.startsWith(BMC_PASSWORD_FILE) && !hasDevices);
    return isOwn && !isPassword && !copies.has(path) && report?.copies[path] !== undefined ? [path] : [];
  });
}
