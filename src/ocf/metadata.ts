// Turns the description of an agent into the XML that `meta-data` prints.

/**
 * Describes an OCF agent. The metadata and the man page (packaging/docs/man) are generated from it. Texts are paragraphs
 * of complete sentences, without markup.
 */
export interface AgentDescription {
  /** The agent's file name, by which Pacemaker and pcs find it. */
  readonly name: string;
  readonly shortdesc: string;
  readonly longdesc: readonly string[];
  readonly parameters: readonly ParameterDescription[];
  readonly actions: readonly ActionDescription[];
  readonly examples: { readonly crmsh: string; readonly pcs: string };
}

/** A parameter of an OCF agent, as its metadata describes it. */
export interface ParameterDescription {
  readonly name: string;
  readonly shortdesc: string;
  /**
   * The full description, which must name the allowed values and the default: `pcs resource describe` shows
   * neither. The OCF 1.1 type `select` would list the values, but the DTD of ocf-tester rejects it.
   */
  readonly longdesc: readonly string[];
  readonly type: 'string' | 'boolean' | 'integer';
  readonly default?: string;
}

/** An action with its recommended settings, which pcs copies into the configuration of a new resource. */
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
  /** The shortest recommended timeout. */
  readonly timeoutSeconds: number;
  /** The interval of a recurring action. */
  readonly intervalSeconds?: number;
  /** The role that a monitor of a promotable agent applies to. Each role needs a different interval. */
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
export function formatMetadataXml(agent: AgentDescription): string {
  return [
    '<?xml version="1.0"?>',
    '<!DOCTYPE resource-agent SYSTEM "ra-api-1.dtd">',
    `<resource-agent name="${escapeXml(agent.name)}">`,
    '<version>1.1</version>',
    formatElement('longdesc', joinParagraphs(agent.longdesc)),
    formatElement('shortdesc', agent.shortdesc),
    '',
    '<parameters>',
    ...agent.parameters.map(formatParameter),
    '</parameters>',
    '',
    '<actions>',
    ...agent.actions.map(formatAction),
    '</actions>',
    '</resource-agent>',
    '',
  ].join('\n');
}

function formatParameter(described: ParameterDescription): string {
  const fallback = described.default === undefined ? '' : ` default="${escapeXml(described.default)}"`;

  return [
    `<parameter name="${escapeXml(described.name)}" unique="0" required="0">`,
    formatElement('longdesc', joinParagraphs(described.longdesc)),
    formatElement('shortdesc', described.shortdesc),
    `<content type="${described.type}"${fallback}/>`,
    '</parameter>',
    '',
  ].join('\n');
}

function formatAction(described: ActionDescription): string {
  const attributes = [`name="${described.name}"`, `timeout="${described.timeoutSeconds}s"`];
  if (described.intervalSeconds !== undefined) attributes.push(`interval="${described.intervalSeconds}s"`);
  if (described.role !== undefined) attributes.push(`role="${described.role}"`);
  if (described.depth !== undefined) attributes.push(`depth="${described.depth}"`);

  return `<action ${attributes.join(' ')}/>`;
}

function formatElement(name: string, text: string): string {
  return `<${name} lang="en">${escapeXml(text)}</${name}>`;
}

function joinParagraphs(texts: readonly string[]): string {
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
