// Runs Pacemaker's tools, and reads what they print: their XML and their errors.

import { type Attempt, DONE, failure } from '../env/attempt.ts';
import type { Command, Env, Outcome } from '../env/env.ts';

/** An XML element with all fields present. In the objects of xml2js they can be missing. */
export interface XmlElement {
  readonly name: string;
  readonly attributes: Readonly<Record<string, string>>;
  readonly children: readonly XmlElement[];
}

/** The last parsed texts and their trees. In the simulator many hosts parse the same few texts. */
const parsedTexts = new Map<string, XmlElement | undefined>();

/** Enough for a simulated cluster with several partitions, each with its own state and configuration. */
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
    // The error contains only a position, so the caller reports the problem.
    return undefined;
  }
}

/** The first child with this name. */
export function childOf(element: XmlElement | undefined, name: string): XmlElement | undefined {
  return element?.children.find((child) => child.name === name);
}

/** All children with this name. Empty if there is no element. */
export function childrenOf(element: XmlElement | undefined, name: string): readonly XmlElement[] {
  return element?.children.filter((child) => child.name === name) ?? [];
}

/** An element as xml2js returns it with the options above. */
interface ParsedElement {
  readonly '#name': string;
  readonly $?: Readonly<Record<string, string>>;
  readonly $$?: readonly ParsedElement[];
}

function elementOf({ '#name': name, $: attributes, $$: children = [] }: ParsedElement): XmlElement {
  return { name, attributes: { ...attributes }, children: children.map(elementOf) };
}

/** Returns the root element of what a tool has printed. Undefined if the tool has failed, or has printed no XML. */
export async function parseOutput(outcome: Outcome): Promise<XmlElement | undefined> {
  return outcome.kind === 'exited' && outcome.code === 0 ? await parseXml(outcome.stdout) : undefined;
}

/** Runs a command that changes something. The message of a failure is `prefix`, followed by the reason. */
export async function attemptCommand(env: Env, command: Command, prefix = ''): Promise<Attempt> {
  const outcome = await env.run(command);
  return outcome.kind === 'exited' && outcome.code === 0 ? DONE : failure(prefix + describeOutcome(outcome));
}

/** Returns the reason why a Pacemaker tool gave no answer, for messages. */
export function describeOutcome(outcome: Outcome): string {
  switch (outcome.kind) {
    case 'exited': {
      // With --output-as=xml the tools print their error messages as XML on standard output.
      const errorText = outcome.stderr.trim() || /message="([^"]*)"/.exec(outcome.stdout)?.[1] || '';
      return `exit code ${outcome.code}${errorText === '' ? '' : ` (${errorText.replaceAll(/\s+/g, ' ')})`}`;
    }
    case 'killed':
      return `it was killed by ${outcome.signal}`;
    case 'timed-out':
      return 'no answer in time';
    case 'not-found':
      return `${outcome.program} is not installed (package pacemaker-cli-utils)`;
    case 'not-started':
      return outcome.message;
  }
}
