// Writes the properties that Pacemaker 3.0.2 has renamed under both names. All other code uses the old names.
// Both must have the same value: the new name takes precedence, but an older Pacemaker reads only the old
// one.

import { NEW_PROPERTY_NAMES } from '../../pacemaker/cluster-properties.ts';
import { childOf, childrenOf, type XmlElement } from '../../pacemaker/xml.ts';
import type { SetupFacts, SetupStep } from './facts.ts';

/**
 * Whether any node knows the new names. The tools of an older Pacemaker complain about unknown properties.
 */
function needsNewNames({ nodes }: SetupFacts): boolean {
  return nodes.some(({ report }) => report?.hasNewPropertyNames);
}

/** Repeats each `crm_attribute` for a renamed property with its new name. */
export function addNewPropertyNamesToSteps(
  facts: SetupFacts,
  steps: readonly SetupStep[],
): readonly SetupStep[] {
  if (!needsNewNames(facts)) return steps;

  return steps.flatMap((step) => {
    if (!('program' in step) || step.program !== 'crm_attribute') return [step];
    if (!step.args.some((word) => NEW_PROPERTY_NAMES.has(word))) return [step];

    return [step, { ...step, args: step.args.map((word) => NEW_PROPERTY_NAMES.get(word) ?? word) }];
  });
}

/**
 * Duplicates each renamed property in the XML under its new name. A property that is already set keeps its
 * id.
 */
export function addNewPropertyNamesToXml(
  facts: SetupFacts,
  xml: string,
  present: XmlElement | undefined,
): string {
  if (!needsNewNames(facts)) return xml;

  const pairs = childrenOf(childOf(present, 'crm_config'), 'cluster_property_set').flatMap(
    ({ children }) => children,
  );
  const property = /^( *)<nvpair id="cib-bootstrap-options-[^"]*" name="([^"]*)"(.*\n)/gm;

  return xml.replace(property, (line: string, indent: string, oldName: string, rest: string) => {
    const name = NEW_PROPERTY_NAMES.get(oldName);
    if (name === undefined) return line;

    const existing = pairs.find(({ attributes }) => attributes.name === name);
    const id = existing?.attributes.id ?? `cib-bootstrap-options-${name}`;
    return `${line}${indent}<nvpair id="${id}" name="${name}"${rest}`;
  });
}
