// Tells Pacemaker which Ganeti node a host is, where its host name does not show that.

import { GANETI_NAME_ATTRIBUTE, isSameNode, mapNames, pacemakerNameOf } from '../../ganeti/names.ts';
import { pairsOf } from '../../pacemaker/cib.ts';
import { childOf, childrenOf, type XmlElement } from '../../pacemaker/tools.ts';
import type { SetupFacts, SetupNode, SetupStep } from './facts.ts';
import { isCalled } from './remote.ts';

/**
 * Setup has reached each node by its name in Ganeti, so it knows both names. `nodes`: those that have joined, or are about to.
 * `present`: undefined if the cluster does not exist yet.
 */
export function planNames(
  facts: SetupFacts,
  nodes: readonly SetupNode[],
  present: XmlElement | undefined,
): readonly SetupStep[] {
  const known = childrenOf(childOf(present, 'nodes'), 'node').map((entry) => ({
    name: entry.attributes.uname ?? '',
    attributes: pairsOf(entry, 'instance_attributes'),
  }));
  const fresh = facts.nodes.filter((node) => !known.some(({ name }) => isCalled(name, node)));
  const all = [...known, ...fresh.map(({ report }) => ({ name: report?.hostname ?? '', attributes: {} }))];
  const names = mapNames(
    all,
    facts.nodes.map(({ name }) => name),
  );
  return nodes.flatMap(({ name: node, report }) => {
    const entry = all.find(({ name }) => isSameNode(name, report?.hostname ?? ''));
    if (entry === undefined || pacemakerNameOf(names, node) !== undefined) return [];
    const given: Readonly<Record<string, string>> = entry.attributes;
    if (given[GANETI_NAME_ATTRIBUTE] === node) return [];
    const args = [`--node=${entry.name}`, `--name=${GANETI_NAME_ATTRIBUTE}`, `--update=${node}`];
    return [
      { text: `wait until ${entry.name} has joined`, until: 'joined', names: [entry.name] },
      { text: `tell Pacemaker that ${entry.name} is ${node}`, program: 'crm_attribute', args },
    ];
  });
}
