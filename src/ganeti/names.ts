// Compares and checks names, and maps the node names in Ganeti to those in Pacemaker.

import { advise, type Remedy, RUN_ON_MASTER } from '../problems/remedy.ts';

/**
 * Whether two names mean the same node, ignoring case. Use it to compare names from different sources: Ganeti
 * writes lower case (netutils.Hostname), while Pacemaker accepts any case and records the name as typed, as
 * in `pcs stonith confirm H3` for the node h3.
 */
export function isSameNode(name: string, otherName: string): boolean {
  return name !== '' && name.length === otherName.length && name.toLowerCase() === otherName.toLowerCase();
}

/** Returns the entry of `listed` that equals `name`, ignoring case. Without a match, returns `name`. */
export function normalizeNodeNameCase(listed: readonly string[], name: string): string {
  return listed.find((listedName) => isSameNode(listedName, name)) ?? name;
}

/**
 * Expands a typed name, such as `h3`, to its entry in `names`, such as `h3.example.com`. Returns undefined if
 * the name is unknown or ambiguous. The rule is Ganeti's (lib/utils/text.py, MatchNameComponent).
 *
 * Use it for names in Ganeti jobs too. A job keeps the typed name until it starts (observed with Ganeti
 * 3.0.2).
 */
export function resolveName(typed: string, names: readonly string[]): string | undefined {
  // A rename can make two instances whose names differ only in case.
  if (typed !== '' && names.includes(typed)) return typed;

  const sameButForCase = names.filter((name) => isSameNode(name, typed));
  const longer = names.filter(
    (name) => name[typed.length] === '.' && isSameNode(name.slice(0, typed.length), typed),
  );
  const [only, ...more] = sameButForCase.length > 0 ? sameButForCase : longer;
  return more.length === 0 ? only : undefined;
}

/** The longest file name on Linux, in bytes. */
export const MAX_INSTANCE_NAME_BYTES = 255;

/**
 * Whether Ganeti could run an instance of this name.
 *
 * A rename without a name check accepts any text (lib/cmdlib/instance.py, LUInstanceRename). But each hypervisor
 * keeps a file that is named after the instance, so a name that is no file name cannot run. All other names are
 * left to Ganeti, because the further limits depend on the hypervisor.
 */
export function canGanetiRunName(name: string): boolean {
  const fits = Buffer.byteLength(name) <= MAX_INSTANCE_NAME_BYTES;
  return fits && name.isWellFormed() && !/^\.{0,2}$|[/\0]/.test(name);
}

/** The Pacemaker node attribute in which an administrator can set the node's Ganeti name. */
export const GANETI_NAME_ATTRIBUTE = 'ganeti-name';

/** The fields of a Pacemaker node that are needed to match it to a Ganeti node. */
export interface PacemakerNodeIdentity {
  readonly name: string;
  /** The node ID, which distinguishes two entries with the same name. */
  readonly id?: string;
  readonly attributes: Readonly<Record<string, string>>;
}

/**
 * The Pacemaker node that corresponds to a Ganeti node. If there is `none`, or the match is `ambiguous`,
 * nothing may be done to the node.
 */
export type PacemakerNameMatch =
  | { readonly kind: 'mapped'; readonly pacemaker: string; readonly how: 'exact' | 'short' | 'attribute' }
  | { readonly kind: 'none' | 'ambiguous'; readonly text: string; readonly remedy: Remedy };

/** The correspondence between the nodes of Ganeti and those of Pacemaker. */
export interface NodeNameMap {
  readonly byGaneti: ReadonlyMap<string, PacemakerNameMatch>;
  /**
   * Pacemaker nodes that are not in Ganeti. This is allowed, for example for a host that only adds a vote to
   * the quorum.
   */
  readonly notGanetis: readonly string[];
}

/**
 * Finds the Pacemaker node for each Ganeti node: by exact name, then by short name, then by the attribute
 * `ganeti-name`.
 *
 * A name that fits several nodes is not mapped. DNS is never used, because the same failure may have taken it
 * down.
 */
export function mapGanetiToPacemakerNames(
  nodes: readonly PacemakerNodeIdentity[],
  ganetiNames: readonly string[],
): NodeNameMap {
  const wanted = [...new Set(ganetiNames)].filter((name) => name !== '');
  const usable = nodes.filter(({ name }) => name !== '');

  const candidates = new Map(wanted.map((name) => [name, findExactName(usable, name)]));
  const listMatched = (): PacemakerNodeIdentity[] =>
    [...candidates.values()].flatMap((candidate) => candidate.nodes);

  // Match by short name or attribute only those Ganeti and Pacemaker nodes that have no exact match.
  const exactNames = new Set(listMatched().map(({ name }) => name));
  const free = usable.filter((node) => !exactNames.has(node.name));
  const unresolved = wanted.filter((name) => candidates.get(name)?.nodes.length === 0);
  for (const name of unresolved) candidates.set(name, findShortName(free, name, unresolved));

  // An exact match becomes ambiguous if an unmatched Pacemaker node has the same short name, because both
  // entries could be the same host.
  const matched = new Set(listMatched());
  const unmatched = usable.filter((node) => !matched.has(node));
  for (const [name, { how, nodes: found }] of candidates) {
    if (how === 'exact') candidates.set(name, { how, nodes: [...found, ...findOldEntries(unmatched, name)] });
  }

  const byGaneti = new Map(wanted.map((name) => [name, toNameMatch(name, candidates)]));
  return { byGaneti, notGanetis: unmatched.map(({ name }) => name) };
}

interface NameCandidates {
  readonly how: 'exact' | 'short' | 'attribute';
  readonly nodes: readonly PacemakerNodeIdentity[];
}

function findExactName(nodes: readonly PacemakerNodeIdentity[], name: string): NameCandidates {
  return { how: 'exact', nodes: nodes.filter((node) => isSameNode(node.name, name)) };
}

/**
 * Looks for a second Pacemaker entry of a Ganeti node, by comparing short names.
 *
 * For example, after h3.example.com is renamed to h3, Pacemaker keeps the old entry as offline forever.
 * Ganeti's name matches that old entry exactly, so the live node would look dead.
 */
function findOldEntries(
  unmatched: readonly PacemakerNodeIdentity[],
  name: string,
): readonly PacemakerNodeIdentity[] {
  return unmatched.filter((node) => ganetiNameAttributeOf(node) === '' && isShortNameOf(node.name, name));
}

/**
 * Finds the possible Pacemaker nodes for a Ganeti node that has no exact match.
 *
 * Short names are compared first. The attribute `ganeti-name` decides if that gives no match, or if several
 * Ganeti nodes share the short name.
 *
 * @param free The Pacemaker nodes that are not matched yet.
 */
function findShortName(
  free: readonly PacemakerNodeIdentity[],
  name: string,
  unresolved: readonly string[],
): NameCandidates {
  const short = free.filter((node) => isShortNameOf(node.name, name));
  const byAttribute = free.filter((node) => isSameNode(ganetiNameAttributeOf(node), name));
  if (short.length === 0) return { how: 'attribute', nodes: byAttribute };

  const rivals = unresolved.filter(
    (rivalName) => rivalName !== name && short.some((node) => isShortNameOf(node.name, rivalName)),
  );
  if (rivals.length === 0) return { how: 'short', nodes: short };
  if (byAttribute.length > 0) return { how: 'attribute', nodes: byAttribute };

  const meansRival = (node: PacemakerNodeIdentity): boolean =>
    rivals.some((rivalName) => isSameNode(ganetiNameAttributeOf(node), rivalName));
  return { how: 'short', nodes: short.filter((node) => !meansRival(node)) };
}

function toNameMatch(name: string, all: ReadonlyMap<string, NameCandidates>): PacemakerNameMatch {
  const found = all.get(name)?.nodes ?? [];
  const how = all.get(name)?.how ?? 'exact';
  const [node, ...others] = found;
  const remedy = advise('Run', 'gnt-ha setup', RUN_ON_MASTER);

  if (node === undefined) {
    const text = `${name} is a Ganeti node, but Pacemaker has no node of that name`;
    return {
      kind: 'none',
      text,
      remedy: advise('If it was just added, wait a minute. Otherwise run', 'gnt-ha setup'),
    };
  }

  if (others.length > 0) {
    const list = found.map(({ name: entryName, id }) =>
      id === undefined ? entryName : `${entryName} (id ${id})`,
    );
    const text = `several Pacemaker nodes could be ${name}: ${list.join(', ')}`;
    return { kind: 'ambiguous', text, remedy: how === 'attribute' ? remedy : REMOVE_OLD_ENTRY };
  }

  const attribute = ganetiNameAttributeOf(node);
  const isContradicted = attribute !== '' && !isSameNode(attribute, name) && !isShortNameOf(attribute, name);
  if (isContradicted) {
    const text = `Pacemaker's ${node.name} matches ${name} by ${how} name, but its attribute ${GANETI_NAME_ATTRIBUTE} is ${attribute}`;
    return { kind: 'ambiguous', text, remedy };
  }

  const rivals = [...all].filter(
    ([rivalName, { nodes }]) =>
      rivalName !== name && nodes.some((rival) => isSameNode(rival.name, node.name)),
  );
  if (rivals.length > 0) {
    const list = rivals.map(([rivalName]) => rivalName).join(', ');
    return { kind: 'ambiguous', text: `Pacemaker's ${node.name} could be ${name} and also ${list}`, remedy };
  }

  return { kind: 'mapped', pacemaker: node.name, how };
}

/**
 * The advice for a node with duplicate entries in Pacemaker: remove the old one. Setting the `ganeti-name`
 * attribute would not help, because Pacemaker's tools set it for both entries of the same name.
 */
const REMOVE_OLD_ENTRY = advise('Remove the old entry', 'gnt-ha resume');

function ganetiNameAttributeOf(node: PacemakerNodeIdentity): string {
  return node.attributes[GANETI_NAME_ATTRIBUTE]?.trim() ?? '';
}

/**
 * Whether either name is the short form of the other. Two full names with different domains are different
 * hosts.
 */
export function isShortNameOf(name: string, otherName: string): boolean {
  if (name.includes('.') === otherName.includes('.')) return false;

  const full = name.includes('.') ? name : otherName;
  const short = name.includes('.') ? otherName : name;
  return full[short.length] === '.' && isSameNode(full.slice(0, short.length), short);
}

/** Returns Pacemaker's name of a Ganeti node; undefined if no node or several nodes fit. */
export function pacemakerNameOf(
  { byGaneti }: Pick<NodeNameMap, 'byGaneti'>,
  node: string,
): string | undefined {
  const match = byGaneti.get(node);
  return match?.kind === 'mapped' ? match.pacemaker : undefined;
}

/** Ganeti's maximum length of a tag (MAX_TAG_LEN). */
export const MAX_TAG_LENGTH = 128;

interface ResolvedNames {
  /** The full names, without duplicates. */
  readonly found: string[];
  /** The typed names that are unknown or ambiguous. */
  readonly wrong: string[];
}

/** Resolves several names as a user typed them, like `resolveName`. */
export function resolveNames(typed: readonly string[], names: readonly string[]): ResolvedNames {
  const found = typed.map((name) => resolveName(name, names)).filter((name) => name !== undefined);
  const wrong = typed.filter((name) => resolveName(name, names) === undefined);
  return { found: [...new Set(found)], wrong };
}
