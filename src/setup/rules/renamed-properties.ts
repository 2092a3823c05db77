// Pacemaker 3.0.2 has renamed some cluster properties. This module makes setup write each of them under both
// its old and its new name, because the new name takes precedence but an older Pacemaker reads only the old
// one. All other code uses the old names.

import { RENAMED_STONITH_PROPERTIES } from '../../pacemaker/cluster-properties.ts';
import { childOf, childrenOf, type XmlElement } from '../../pacemaker/xml.ts';
import type { SetupFacts, SetupStep } from './facts.ts';

/**
 * Whether any node's Pacemaker knows the cluster property names of version 3.0.2. If none does, setup omits
 * these names, because older tools complain about unknown properties.
 */
function needsNewNames({ nodes }: SetupFacts): boolean {
  return nodes.some(({ report }) => report?.hasNewPropertyNames);
}

/** Duplicates each step that changes a renamed cluster property. The copy uses the property's new name. */
export function addNewPropertyNamesToSteps(
  facts: SetupFacts,
  steps: readonly SetupStep[],
): readonly SetupStep[] {
  if (!needsNewNames(facts)) return steps;

  return steps.flatMap((step) => {
    if (!('program' in step) || step.program !== 'crm_attribute') return [step];
    if (!step.args.some((word) => RENAMED_STONITH_PROPERTIES.has(word))) return [step];

    return [step, { ...step, args: step.args.map((word) => RENAMED_STONITH_PROPERTIES.get(word) ?? word) }];
  });
}

/**
 * Duplicates each renamed cluster property in the XML under its new name. If the CIB already has an nvpair
 * with the new name, its id is reused, so that this nvpair is updated.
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
    const name = RENAMED_STONITH_PROPERTIES.get(oldName);
    if (name === undefined) return line;

    const existing = pairs.find(({ attributes }) => attributes.name === name);
    const id = existing?.attributes.id ?? `cib-bootstrap-options-${name}`;
    return `${line}${indent}<nvpair id="${id}" name="${name}"${rest}`;
  });
}
