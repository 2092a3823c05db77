// Finds each node's name in Pacemaker, and records its Ganeti name there if the two do not match.

import {
  GANETI_NAME_ATTRIBUTE,
  isSameNode,
  mapGanetiToPacemakerNames,
  pacemakerNameOf,
} from '../../ganeti/names.ts';
import { readNvpairs } from '../../pacemaker/cib.ts';
import { childOf, childrenOf, type XmlElement } from '../../pacemaker/xml.ts';
import { readMembersIfWrittenBySetup } from './corosync.ts';
import type { SetupFacts, SetupNode, SetupStep } from './facts.ts';
import { isReplaceable } from './plan.ts';
import { findMasterHostReport, isNameOfNode, toPacemakerName } from './remote.ts';

/**
 * Adds to each node the name that it already has in Pacemaker. The node keeps that name when its host name
 * changes, because Pacemaker would take another name for another node.
 *
 * @param ganetiNames The attribute `ganeti-name` of each Pacemaker node that has one.
 */
export function addPacemakerNames(facts: SetupFacts, ganetiNames: ReadonlyMap<string, string>): SetupFacts {
  const report = findMasterHostReport(facts);
  if (report === undefined) return facts;

  const ownMembers = readMembersIfWrittenBySetup(report.corosyncConf).map(({ name }) => name);
  const members = isReplaceable(report) ? ownMembers : report.members;
  const known = [...members, ...report.connections.map(({ name }) => name)];
  const names = mapGanetiToPacemakerNames(
    known.map((name) => ({ name, attributes: { [GANETI_NAME_ATTRIBUTE]: ganetiNames.get(name) ?? '' } })),
    facts.nodes.map(({ name }) => name),
  );

  // A wrong attribute leaves a node unmapped until setup has corrected it.
  const findName = (node: SetupNode): string | undefined =>
    pacemakerNameOf(names, node.name) ??
    known.find((name) => isSameNode(name, toPacemakerName(node))) ??
    ownMembers.find((name) => isNameOfNode(name, node));
  const nodes = facts.nodes.map((node) => ({ ...node, pacemakerName: findName(node) }));
  return { ...facts, nodes };
}

/**
 * Plans the steps that store a node's Ganeti name in a Pacemaker node attribute. This is needed only if the
 * node's host name does not match its Ganeti name.
 *
 * @param nodes The nodes that have joined Pacemaker or are about to.
 * @param present Pacemaker's configuration, or undefined if the cluster does not exist yet.
 */
export function planNodeNameAttributes(
  facts: SetupFacts,
  nodes: readonly SetupNode[],
  present: XmlElement | undefined,
): readonly SetupStep[] {
  const known = childrenOf(childOf(present, 'nodes'), 'node').map((entry) => ({
    name: entry.attributes.uname ?? '',
    attributes: readNvpairs(entry, 'instance_attributes'),
  }));
  const fresh = facts.nodes.filter((node) => !known.some(({ name }) => isNameOfNode(name, node)));
  const all = [
    ...known,
    ...fresh.map((node) => ({ name: node.report ? toPacemakerName(node) : '', attributes: {} })),
  ];
  const names = mapGanetiToPacemakerNames(
    all,
    facts.nodes.map(({ name }) => name),
  );

  const steps: SetupStep[] = [];
  for (const online of nodes.filter(({ report }) => report !== undefined)) {
    const node = online.name;
    const entry = all.find(({ name }) => isSameNode(name, toPacemakerName(online)));
    if (entry === undefined || pacemakerNameOf(names, node) !== undefined) continue;

    const attributes: Readonly<Record<string, string>> = entry.attributes;
    if (attributes[GANETI_NAME_ATTRIBUTE] === node) continue;

    const args = [`--node=${entry.name}`, `--name=${GANETI_NAME_ATTRIBUTE}`, `--update=${node}`];
    steps.push(
      { text: `wait until ${entry.name} has joined`, until: 'joined', names: [entry.name] },
      { text: `tell Pacemaker that ${entry.name} is ${node}`, program: 'crm_attribute', args },
    );
  }

  return steps;
}
