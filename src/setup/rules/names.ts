// Records a node's Ganeti name in Pacemaker if the name cannot be derived from the host name.

import {
  GANETI_NAME_ATTRIBUTE,
  isSameNode,
  mapGanetiToPacemakerNames,
  pacemakerNameOf,
} from '../../ganeti/names.ts';
import { readNvpairs } from '../../pacemaker/cib.ts';
import { childOf, childrenOf, type XmlElement } from '../../pacemaker/xml.ts';
import type { SetupFacts, SetupNode, SetupStep } from './facts.ts';
import { isNameOfNode } from './remote.ts';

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
  const all = [...known, ...fresh.map(({ report }) => ({ name: report?.hostname ?? '', attributes: {} }))];
  const names = mapGanetiToPacemakerNames(
    all,
    facts.nodes.map(({ name }) => name),
  );

  const steps: SetupStep[] = [];
  for (const { name: node, report } of nodes) {
    const entry = all.find(({ name }) => isSameNode(name, report?.hostname ?? ''));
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
