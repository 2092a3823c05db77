// Plans how setup copies the configuration file and the secret files to all nodes, and chooses the node that
// has their newest version.

import { failure, type Result } from '../../env/attempt.ts';
import { formatTruncatedList } from '../../env/format.ts';
import { formatStored } from '../../env/formats.ts';
import {
  BMC_PASSWORD_FILE,
  LAST_APPLIED_SETUP_FILE,
  SETUP_YAML_FILE,
  WEBHOOK_FILE_PREFIX,
} from '../../env/paths.ts';
import { isSetupFileEdited, type SetupRecord } from '../../state/setup-record.ts';
import type { SetupFacts, SetupNode, SetupStep, SetupStepsWithSummary } from './facts.ts';
import { findMasterHostReport, isConfiguredAsRemote, planCommandOnNodes, planCopyToNodes } from './remote.ts';

/** The desired content of a file that setup keeps identical on all nodes. */
export interface DistributedFile {
  /** The path from which `content` was read: the administrator's original file, or setup's copy. */
  readonly source: string;
  readonly content: string;
  readonly hash: string;
}

/** The files that setup distributes, by their path on the nodes. */
export type DistributedFiles = ReadonlyMap<string, DistributedFile>;

/**
 * Chooses the node that has the newest configuration file and secrets.
 *
 * This is normally the master. But the master may have missed the last setup, and its old files would then
 * revert that setup's changes.
 *
 * Only master candidates are considered. Ganeti does not trust other nodes, which could forge a timestamp.
 *
 * @returns A failure if the master's file is both outdated and edited. Either choice would lose changes.
 */
export function chooseNodeWithNewestFiles(facts: SetupFacts): Result<SetupNode> {
  // If several nodes have the same setup time, prefer one that has the configuration file, then the master.
  const rank = ({ name, report }: SetupNode): number =>
    (report?.copies[SETUP_YAML_FILE] === undefined ? 0 : 2) + Number(name === facts.self);

  const master = findMasterHostReport(facts);
  const cluster = master?.record?.cluster ?? facts.clusterName;
  const [node] = facts.nodes
    .filter(({ name, isCandidate }) => isCandidate || name === facts.self)
    .filter(({ report }) => (report?.record?.cluster ?? cluster) === cluster)
    .toSorted((a, b) => timeOf(b) - timeOf(a) || rank(b) - rank(a));
  if (node === undefined || master === undefined) return failure(`${facts.self} did not answer`);

  const hash = master.copies[SETUP_YAML_FILE];
  const hasConflictingEdit =
    isSetupFileEdited(hash, master.record) && hash !== node.report?.copies[SETUP_YAML_FILE];
  if (hasConflictingEdit) {
    return failure(
      `${facts.self} has missed a setup, and its ${SETUP_YAML_FILE} was edited. ${node.name} has the file of that setup. To use that one, delete the file here. To use this one, copy it there`,
    );
  }

  return { kind: 'ok', value: node };
}

/**
 * Returns the record of what this setup run applies: file hashes, fence option names, cluster tags and a
 * timestamp. The result equals `before` if nothing changes.
 */
export function buildSetupRunRecord(
  before: SetupRecord | undefined,
  copies: Iterable<readonly [path: string, copy: Omit<DistributedFile, 'content'>]>,
  {
    optionNames,
    tags,
    wasArmed,
    hasDefaultPolicy,
  }: Pick<SetupRecord, 'optionNames' | 'tags' | 'wasArmed' | 'hasDefaultPolicy'>,
  { nowMs, cluster }: { readonly nowMs: number; readonly cluster: string },
): SetupRecord {
  const described = [...copies].map(([path, { source, hash }]) => [path, { source, hash }] as const);
  const record = {
    cluster: before?.cluster ?? cluster,
    timeMs: before?.timeMs ?? 0,
    copies: Object.fromEntries(described.toSorted(([a], [b]) => a.localeCompare(b))),
    optionNames: [...new Set([...(before?.optionNames ?? []), ...optionNames])].toSorted(),
    tags,
    wasArmed,
    hasDefaultPolicy,
  };
  if (JSON.stringify(record) === JSON.stringify(before)) return record;

  // The timestamp must increase even if the clock is wrong, because it shows which node has the newest files.
  return { ...record, timeMs: Math.max(nowMs, record.timeMs + 1) };
}

/**
 * Plans the steps that copy the configuration file and the secrets to the nodes. These steps must run before
 * the fence devices are created, because the devices read their passwords from the copies.
 *
 * @param hasDevices Whether the configuration file lists a primary fence device. If not, existing BMC
 *   password files are kept.
 * @param remote The nodes that become remote nodes in this run.
 */
export function planFileDistribution(
  facts: SetupFacts,
  { copies, record }: { readonly copies: DistributedFiles; readonly record: SetupRecord | undefined },
  hasDevices: boolean,
  remote: readonly SetupNode[],
): SetupStepsWithSummary {
  // Remote nodes never fence, so they keep no secret of a fence device.
  const isRemote = (node: SetupNode): boolean => remote.includes(node) || isConfiguredAsRemote(facts, node);
  const isWithheld = (node: SetupNode, path: string): boolean => isRemote(node) && isForFencing(path);

  const steps = [...copies].flatMap(([path, { content, hash }]) =>
    shareFile(facts, path, content, (node) => node.report?.copies[path] !== hash && !isWithheld(node, path)),
  );

  for (const node of facts.nodes) {
    const withheld = Object.keys(node.report?.copies ?? {}).filter((path) => isWithheld(node, path));
    const unused = new Set([...listUnused(node, copies, hasDevices), ...withheld]);
    if (unused.size === 0) continue;

    const quotedPaths = [...unused].map((path) => `"${path}"`).join(' ');
    steps.push(...planCommandOnNodes('remove secrets that are not used', [node], `rm -f ${quotedPaths}`));
  }

  // As the last step, record which files were applied. If setup is interrupted earlier, the next run still
  // sees the files as changed, and applies them again.
  if (record !== undefined) {
    const recordText = JSON.stringify(record);
    const isBehind = (node: SetupNode): boolean =>
      !isRemote(node) && JSON.stringify(node.report?.record) !== recordText;
    steps.push(...shareFile(facts, LAST_APPLIED_SETUP_FILE, formatStored('setup', record), isBehind));
    steps.push(...planRecordOfRemoteNodes(facts.nodes.filter(isRemote), record));
  }

  return { steps, outline: steps.length === 0 ? [] : outlineCopies(facts, copies) };
}

function isForFencing(path: string): boolean {
  return path !== SETUP_YAML_FILE && !path.startsWith(WEBHOOK_FILE_PREFIX);
}

/**
 * Plans the step that gives remote nodes the record without the hashes of the secrets that they do not have.
 * The short password of a BMC is easy to find from its hash. Backups of older records have such hashes too.
 */
function planRecordOfRemoteNodes(remote: readonly SetupNode[], record: SetupRecord): readonly SetupStep[] {
  const copies = Object.fromEntries(Object.entries(record.copies).filter(([path]) => !isForFencing(path)));
  const stripped = { ...record, copies };
  const behind = remote.filter(
    ({ report }) => report !== undefined && JSON.stringify(report.record) !== JSON.stringify(stripped),
  );

  const command = [
    `file=${LAST_APPLIED_SETUP_FILE}`,
    'mkdir -p "$(dirname "$file")"',
    'umask 077',
    'cat >"$file.new"',
    'rm -f "$file".kept-*',
    'mv "$file.new" "$file"',
  ].join(' && ');
  return planCommandOnNodes(`copy ${LAST_APPLIED_SETUP_FILE}`, behind, command).map((step) => ({
    ...step,
    input: formatStored('setup', stripped),
  }));
}

/**
 * Plans the steps that update a file on each reachable node whose copy is stale, beginning with the master.
 */
function shareFile(
  facts: SetupFacts,
  file: string,
  content: string,
  isStale: (node: SetupNode) => boolean,
): readonly SetupStep[] {
  const stale = facts.nodes.filter((node) => node.report !== undefined && isStale(node));
  const others = stale.filter(({ name }) => name !== facts.self);
  const isMasterStale = stale.length > others.length;
  if (!isMasterStale) return planCopyToNodes(others, file);

  const write = { text: `write ${file}`, file, content };
  return [file === SETUP_YAML_FILE ? write : { ...write, isSecret: true }, ...planCopyToNodes(others, file)];
}

function outlineCopies(facts: SetupFacts, copies: DistributedFiles): readonly string[] {
  const edited = facts.nodes.filter(
    ({ name, report }) =>
      name !== facts.self &&
      isSetupFileEdited(report?.copies[SETUP_YAML_FILE], report?.record) &&
      report?.copies[SETUP_YAML_FILE] !== copies.get(SETUP_YAML_FILE)?.hash,
  );
  const source = chooseNodeWithNewestFiles(facts).value;
  const ignored = facts.nodes.filter((node) => !node.isCandidate && source && timeOf(node) > timeOf(source));
  const listNames = (nodes: readonly SetupNode[]): string =>
    formatTruncatedList(nodes.map(({ name }) => name));

  const outline: string[] = [];
  if (source !== undefined && source.name !== facts.self) {
    outline.push(`take the settings of ${source.name}, because this node has missed them`);
  }
  outline.push(`save ${SETUP_YAML_FILE} on all nodes, with its secrets in files that only root can read`);
  if (edited.length > 0) outline.push(`replace local edits of that file on ${listNames(edited)}`);
  if (ignored.length > 0) {
    outline.push(`replace newer settings that no master candidate has, on ${listNames(ignored)}`);
  }

  return outline;
}

function timeOf({ report }: SetupNode): number {
  return report?.record?.timeMs ?? 0;
}

/** Lists the files that setup has created on a node and that are no longer needed. */
function listUnused({ report }: SetupNode, copies: DistributedFiles, hasDevices: boolean): readonly string[] {
  const unused = Object.entries(report?.record?.copies ?? {}).filter(([path, { source }]) => {
    const isCreatedBySetup = source !== path || path.includes('/webhook-');
    // A device that the configuration file no longer describes may still need its password.
    const mayBeInUse = path.endsWith('-password') || (path.startsWith(BMC_PASSWORD_FILE) && !hasDevices);

    return isCreatedBySetup && !mayBeInUse && !copies.has(path) && report?.copies[path] !== undefined;
  });

  return unused.map(([path]) => path);
}
