// Decides which lines setup adds to /etc/hosts, so that Ganeti finds the nodes and the cluster without a name server.

import {
  HOSTS_FILE,
  type HostsEntry,
  isHostName,
  isListed,
  OWN_MARK,
} from '../../cluster/rules/hosts-file.ts';
import { listSome } from '../../env/format.ts';
import type { SetupFacts, SetupNode, SetupStep } from './facts.ts';
import { runOn } from './remote.ts';

type HostsLine = Pick<HostsEntry, 'address' | 'names'>;

interface HostsPlan {
  readonly steps: readonly SetupStep[];
  /** The lines that these steps write on any node. */
  readonly lines: readonly string[];
  /** For the files that setup leaves alone: what the administrator has to do. Empty if they lack nothing. */
  readonly advice: string;
}

/** Whether an administrator has agreed to these lines before. Then each run keeps them current. */
export function hasOwnLines({ nodes }: SetupFacts): boolean {
  return nodes.some((node) => listOwn(node).length > 0);
}

function listOwn({ report }: SetupNode): readonly HostsEntry[] {
  return report?.hosts.entries.filter(({ isOwn }) => isOwn) ?? [];
}

/**
 * Gives each node the lines that it lacks, and changes no line of others. Files that were equal stay equal: with
 * `modify_etc_hosts`, Ganeti copies the file of the master to all nodes, and `gnt-cluster verify` compares them.
 *
 * The names of BMCs are left out. Their addresses are not Ganeti's, and an outdated one could fence another machine.
 */
export function planHostsFiles(facts: SetupFacts): HostsPlan {
  const wanted = listWanted(facts);
  const changes = facts.nodes.flatMap((node) => {
    if (node.report === undefined) return [];
    const { entries, isByTool } = node.report.hosts;
    const others = entries.filter(({ isOwn }) => !isOwn);
    const lines = wanted
      .filter(({ address, names }) => names.some((name) => !isListed(others, name, address)))
      .map(formatLine);
    return lines.join() === listOwn(node).map(formatLine).join() ? [] : [{ node, lines, isByTool }];
  });
  const written = changes.filter(({ isByTool }) => !isByTool);
  const steps = [...Map.groupBy(written, ({ lines }) => toCommand(lines))].flatMap(([command, group]) =>
    runOn(
      `keep the names of the nodes and the cluster in ${HOSTS_FILE}`,
      group.map(({ node }) => node),
      command,
    ),
  );
  const left = changes.filter(({ isByTool, lines }) => isByTool && lines.length > 0);
  const advice = [
    `A tool writes ${HOSTS_FILE} on ${listSome(left.map(({ node }) => node.name))}, so setup does not change it there.`,
    'To keep failovers independent of DNS, add these lines with that tool:',
    ...joinLines(left).map((line) => `  ${line}`),
  ];
  return { steps, lines: joinLines(written), advice: left.length === 0 ? '' : `${advice.join('\n')}\n` };
}

/** Removes the lines of setup. */
export function planHostsUndo({ nodes }: SetupFacts): readonly SetupStep[] {
  const changed = nodes.filter((node) => listOwn(node).length > 0);
  return runOn(`remove the lines of setup from ${HOSTS_FILE}`, changed, toCommand([]));
}

/** Ganeti's name comes first, because a node takes the first name of its address for its own (socket.getfqdn). */
function listWanted({ nodes, clusterName, masterIp }: SetupFacts): readonly HostsLine[] {
  const before = nodes.flatMap(listOwn);
  const ofNodes = nodes.map(({ name, addresses: [address = ''], report }) => {
    // An offline node cannot be asked for its `uname -n`.
    const aliases = report ? [report.hostname] : (before.find(({ names }) => names[0] === name)?.names ?? []);
    return { address, names: [...new Set([name, ...aliases].map((alias) => alias.toLowerCase()))] };
  });
  // Each word becomes a part of a command.
  return [...ofNodes, { address: masterIp, names: [clusterName] }].filter(
    ({ address, names }) => /^[\da-f.:]+$/.test(address) && names.every(isHostName),
  );
}

function formatLine({ address, names }: HostsLine): string {
  return [address, ...names].join(' ');
}

function joinLines(changes: readonly { readonly lines: readonly string[] }[]): readonly string[] {
  return [...new Set(changes.flatMap(({ lines }) => lines))];
}

/** The node edits its file itself, so a change since its report is kept. No lookup ever sees half a file. */
function toCommand(lines: readonly string[]): string {
  const quoted = lines.map((line) => `"${line} ${OWN_MARK}"`).join(' ');
  return [
    `file=$(readlink -f ${HOSTS_FILE})`,
    'new="$file.gnt-ha"',
    'cp -a "$file" "$new"',
    `awk "!/ ${OWN_MARK}$/" "$file" >"$new"`,
    ...(lines.length === 0 ? [] : [`printf "%s\\n" ${quoted} >>"$new"`]),
    'sync "$new"',
    'mv "$new" "$file"',
  ].join(' && ');
}
