// Decides which lines setup adds to /etc/hosts, so that Ganeti finds the nodes and the cluster without a name
// server.

import {
  HOSTS_FILE,
  type HostsEntry,
  isHostName,
  isInHostsFile,
  SETUP_LINE_MARKER,
} from '../../cluster/rules/hosts-file.ts';
import { formatTruncatedList } from '../../env/format.ts';
import { isIpAddress } from '../../env/ip-addresses.ts';
import type { SetupFacts, SetupNode, SetupStep } from './facts.ts';
import { buildLineEditCommand } from './line-edits.ts';
import { planCommandOnNodes } from './remote.ts';

type HostsLine = Pick<HostsEntry, 'address' | 'names'>;

interface HostsPlan {
  readonly steps: readonly SetupStep[];
  /** The lines that these steps write on any node. */
  readonly lines: readonly string[];
  /**
   * The message that asks the administrator to add the missing lines on nodes where a tool generates
   * /etc/hosts. Empty if no such node lacks a line.
   */
  readonly advice: string;
}

/**
 * Whether an earlier setup has added lines to /etc/hosts. If so, the administrator has already agreed to such
 * changes, and setup updates the lines without asking again.
 */
export function hasManagedHostsLines({ nodes }: SetupFacts): boolean {
  return nodes.some((node) => listOwn(node).length > 0);
}

function listOwn({ report }: SetupNode): readonly HostsEntry[] {
  return report?.hosts.entries.filter(({ isOwn }) => isOwn) ?? [];
}

/**
 * Plans the steps that add missing names to /etc/hosts on each node. Only setup's own lines ever change.
 *
 * Nodes with identical files get identical edits. This matters because with `modify_etc_hosts`, Ganeti copies
 * the master's file to all nodes and `gnt-cluster verify` compares them. BMC names are left out: Ganeti does
 * not know their addresses, and an outdated address could fence another machine.
 */
export function planHostsFiles(facts: SetupFacts): HostsPlan {
  const wanted = listWanted(facts);
  const changes = facts.nodes
    .map((node) => findChange(node, wanted))
    .filter((change) => change !== undefined);

  const written = changes.filter(({ isByTool }) => !isByTool);
  const steps: SetupStep[] = [];
  for (const [command, group] of Map.groupBy(written, ({ lines }) => toCommand(lines))) {
    const nodes = group.map(({ node }) => node);
    steps.push(
      ...planCommandOnNodes(`keep the names of the nodes and the cluster in ${HOSTS_FILE}`, nodes, command),
    );
  }

  const manual = changes.filter(({ isByTool, lines }) => isByTool && lines.length > 0);
  return { steps, lines: joinLines(written), advice: describeManualChanges(manual) };
}

interface HostsChange {
  readonly node: SetupNode;
  /** The lines for the node's /etc/hosts, which replace all lines that setup wrote there before. */
  readonly lines: readonly string[];
  readonly isByTool: boolean;
}

function findChange(node: SetupNode, wanted: readonly HostsLine[]): HostsChange | undefined {
  if (node.report === undefined) return undefined;

  const { entries, isByTool } = node.report.hosts;
  const others = entries.filter(({ isOwn }) => !isOwn);
  const lines = wanted
    .filter(({ address, names }) => names.some((name) => !isInHostsFile(others, name, address)))
    .map(formatLine);

  const isCurrent = lines.join() === listOwn(node).map(formatLine).join();
  return isCurrent ? undefined : { node, lines, isByTool };
}

function describeManualChanges(changes: readonly HostsChange[]): string {
  if (changes.length === 0) return '';

  const nodes = formatTruncatedList(changes.map(({ node }) => node.name));
  const lines = [
    `A tool writes ${HOSTS_FILE} on ${nodes}, so setup does not change it there.`,
    'To keep failovers independent of DNS, add these lines with that tool:',
    ...joinLines(changes).map((line) => `  ${line}`),
  ];
  return `${lines.join('\n')}\n`;
}

/** Plans the step that removes setup's lines from /etc/hosts. */
export function planManagedHostsLinesRemoval({ nodes }: SetupFacts): readonly SetupStep[] {
  const changed = nodes.filter((node) => listOwn(node).length > 0);
  return planCommandOnNodes(`remove the lines of setup from ${HOSTS_FILE}`, changed, toCommand([]));
}

/** Lists the entries that every node needs: one for each node, and one for the cluster name. */
function listWanted({ nodes, clusterName, masterIp }: SetupFacts): readonly HostsLine[] {
  const before = nodes.flatMap(listOwn);
  const nodeLines = nodes.map(({ name, addresses, report }) => {
    // An offline node cannot report its `uname -n`, so reuse the aliases that setup wrote for it earlier.
    const aliases = report ? [report.hostname] : (before.find(({ names }) => names[0] === name)?.names ?? []);

    // The Ganeti node name must come first on the line, because Ganeti takes the first name of the host's
    // address as the host's own name (socket.getfqdn).
    const names = new Set([name, ...aliases].map((alias) => alias.toLowerCase()));
    return { address: addresses[0] ?? '', names: [...names] };
  });

  // Validate every address and name, because they become part of a shell command.
  return [...nodeLines, { address: masterIp, names: [clusterName] }].filter(
    ({ address, names }) => isIpAddress(address) && names.every(isHostName),
  );
}

function formatLine({ address, names }: HostsLine): string {
  return [address, ...names].join(' ');
}

function joinLines(changes: readonly { readonly lines: readonly string[] }[]): readonly string[] {
  return [...new Set(changes.flatMap(({ lines }) => lines))];
}

/** Returns the shell command that replaces setup's lines in /etc/hosts. */
function toCommand(lines: readonly string[]): string {
  const append = lines.map((line) => `${line} ${SETUP_LINE_MARKER}`);
  return buildLineEditCommand(HOSTS_FILE, { remove: ` ${SETUP_LINE_MARKER}$`, append });
}
