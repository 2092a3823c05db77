// Turns the description of an agent into the XML that `meta-data` prints.

/**
 * Describes an OCF agent. The metadata and the man page (packaging/docs/man) are generated from it. Texts are paragraphs
 * of complete sentences, without markup.
 */
export interface AgentDescription {
  /** Must be the file name of the agent. Otherwise Pacemaker and pcs do not find it. */
  readonly name: string;
  readonly shortdesc: string;
  readonly longdesc: readonly string[];
  readonly parameters: readonly ParameterDescription[];
  readonly actions: readonly ActionDescription[];
  readonly examples: { readonly crmsh: string; readonly pcs: string };
}

export interface ParameterDescription {
  readonly name: string;
  readonly shortdesc: string;
  /**
   * Must also name the allowed values and the default, because `pcs resource describe` does not show them. The OCF
   * 1.1 type `select` would list the values, but the DTD of ocf-tester rejects it.
   */
  readonly longdesc: readonly string[];
  readonly type: 'string' | 'boolean' | 'integer';
  readonly default?: string;
}

/** An action as we recommend it. pcs copies all actions into the configuration of a new resource. */
export interface ActionDescription {
  readonly name:
    | 'start'
    | 'stop'
    | 'promote'
    | 'demote'
    | 'monitor'
    | 'notify'
    | 'meta-data'
    | 'validate-all';
  /** The recommended minimum. */
  readonly timeoutSeconds: number;
  /** Only for recurring actions. */
  readonly intervalSeconds?: number;
  /** For `monitor` of a promotable agent. Each role needs its own monitor, with a different interval. */
  readonly role?: 'Promoted' | 'Unpromoted';
  readonly depth?: number;
}

/**
 * Returns XML that all validators accept: resource-agents 4.12 (ocf-tester), the OCF 1.1 schema, pcs 0.11, crmsh 4.4
 * and Pacemaker.
 *
 * The XML declaration has no `encoding`, because crmsh 4.4.1 cannot parse the metadata with it. The DOCTYPE and
 * `unique` are from OCF 1.0, and the DTD of ocf-tester needs them. `<version>` is the version of OCF, not ours: pcs
 * 0.11 accepts only 1.0 and 1.1.
 */
export function metadataXml(agent: AgentDescription): string {
  return [
    '<?xml version="1.0"?>',
    '<!DOCTYPE resource-agent SYSTEM "ra-api-1.dtd">',
    `<resource-agent name="${escapeXml(agent.name)}">`,
    '<version>1.1</version>',
    element('longdesc', paragraphs(agent.longdesc)),
    element('shortdesc', agent.shortdesc),
    '',
    '<parameters>',
    ...agent.parameters.map(parameter),
    '</parameters>',
    '',
    '<actions>',
    ...agent.actions.map(action),
    '</actions>',
    '</resource-agent>',
    '',
  ].join('\n');
}

function parameter(described: ParameterDescription): string {
  const fallback = described.default === undefined ? '' : ` default="${escapeXml(described.default)}"`;
  return [
    `<parameter name="${escapeXml(described.name)}" unique="0" required="0">`,
    element('longdesc', paragraphs(described.longdesc)),
    element('shortdesc', described.shortdesc),
    `<content type="${described.type}"${fallback}/>`,
    '</parameter>',
    '',
  ].join('\n');
}

function action(described: ActionDescription): string {
  const attributes = [`name="${described.name}"`, `timeout="${described.timeoutSeconds}s"`];
  if (described.intervalSeconds !== undefined) attributes.push(`interval="${described.intervalSeconds}s"`);
  if (described.role !== undefined) attributes.push(`role="${described.role}"`);
  if (described.depth !== undefined) attributes.push(`depth="${described.depth}"`);
  return `<action ${attributes.join(' ')}/>`;
}

function element(name: string, text: string): string {
  return `<${name} lang="en">${escapeXml(text)}</${name}>`;
}

function paragraphs(texts: readonly string[]): string {
  return texts.length > 1 ? `\n${texts.join('\n\n')}\n` : texts.join('');
}

/** Escapes text for XML and HTML, also for attribute values in double quotes. */
export function escapeXml(text: string): string {
  return text
    .replaceAll('&', '&amp;')
    .replaceAll('<', '&lt;')
    .replaceAll('>', '&gt;')
    .replaceAll('"', '&quot;');
}
