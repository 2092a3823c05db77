// Reads the XML that Pacemaker's tools print.

import { failure, type Result } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { type CommandLine, runTool } from '../env/tools.ts';
import { escapeXml } from '../ocf/metadata.ts';

/** A parsed XML element. Unlike the objects of xml2js, it always has `attributes` and `children`. */
export interface XmlElement {
  readonly name: string;
  readonly attributes: Readonly<Record<string, string>>;
  readonly children: readonly XmlElement[];
}

/**
 * A cache of recently parsed XML texts. It speeds up the test simulator, in which many hosts parse the same
 * few texts.
 */
const parsedTexts = new Map<string, XmlElement | undefined>();

/**
 * The size of the parse cache, enough for a simulated cluster whose partitions each have their own state and
 * CIB.
 */
const MAX_PARSED_TEXTS = 16;

/** Returns the root element, or undefined if the text is not well-formed XML. */
export async function parseXml(text: string): Promise<XmlElement | undefined> {
  if (parsedTexts.has(text)) return parsedTexts.get(text);

  const root = await parseUncached(text);
  parsedTexts.set(text, root);

  const [oldest = text] = parsedTexts.keys();
  if (parsedTexts.size > MAX_PARSED_TEXTS) parsedTexts.delete(oldest);
  return root;
}

async function parseUncached(text: string): Promise<XmlElement | undefined> {
  const { Parser } = await import('xml2js');
  const parser = new Parser({ explicitRoot: false, explicitChildren: true, preserveChildrenOrder: true });

  try {
    const root: ParsedElement | null = await parser.parseStringPromise(text);
    return root === null ? undefined : elementOf(root);
  } catch {
    // Drop the parser's error, which gives only a position in the text. The caller reports the invalid XML.
    return undefined;
  }
}

/** Returns the first child element with the given name. */
export function childOf(element: XmlElement | undefined, name: string): XmlElement | undefined {
  return element?.children.find((child) => child.name === name);
}

/** Returns all child elements with the given name, or none if `element` is undefined. */
export function childrenOf(element: XmlElement | undefined, name: string): readonly XmlElement[] {
  return element?.children.filter((child) => child.name === name) ?? [];
}

/** An element as xml2js returns it with the options of `parseUncached`. */
interface ParsedElement {
  readonly '#name': string;
  readonly $?: Readonly<Record<string, string>>;
  readonly $$?: readonly ParsedElement[];
}

function elementOf({ '#name': name, $: attributes, $$: children = [] }: ParsedElement): XmlElement {
  return { name, attributes: { ...attributes }, children: children.map(elementOf) };
}

/** Runs a tool, and returns the root element of its output. */
export async function queryXml(env: Env, words: CommandLine, timeoutMs: number): Promise<Result<XmlElement>> {
  const ran = await runTool(env, words, timeoutMs);
  if (ran.kind === 'failed') return ran;

  const value = await parseXml(ran.value);
  return value === undefined ? failure(`${words[0]} printed no XML`) : { kind: 'ok', value };
}

/** Returns the command that deletes an element from the CIB. `name` is its XML tag, such as `nvpair`. */
export function buildCibDeleteCommand(name: string, id: string): CommandLine {
  return ['cibadmin', '--delete', '--xml-text', `<${name} id="${escapeXml(id)}"/>`];
}
