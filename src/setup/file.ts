// Reads and edits the text of setup's file, which is YAML. Import it with `await import()`: the library is large.

import {
  type Document,
  isMap,
  isNode,
  isScalar,
  isSeq,
  LineCounter,
  type Pair,
  parseDocument,
  type YAMLMap,
} from 'yaml';
import {
  type Edit,
  ENTRIES,
  ENTRY_NAMES,
  type Entries,
  type EntrySpec,
  type EntryValue,
  type Place,
  toOptionName,
} from './rules/entries.ts';

/** Each value is a text. Otherwise the plug 010 would become 10, and the user `null` nothing. */
const AS_TEXT = { schema: 'failsafe', prettyErrors: false } as const;

export interface ParsedFile {
  readonly kind: 'parsed';
  readonly entries: Entries;
  /** The line of an entry, or of one of its pairs or items, from 1. Undefined if the file does not have it. */
  findLine(place: Place): number | undefined;
}

interface WrongLine {
  readonly kind: 'wrong';
  readonly line: number;
  readonly message: string;
}

/** Checks the syntax, the keys and the form of each value. No message repeats a value, which might be a secret. */
export function parseFile(text: string): ParsedFile | WrongLine {
  const lineCounter = new LineCounter();
  const document = parseDocument(text, { ...AS_TEXT, lineCounter });
  const lineOf = (node: unknown): number => lineCounter.linePos((isNode(node) && node.range?.[0]) || 0).line;
  const [error] = [...document.errors, ...document.warnings];
  if (error !== undefined)
    return { kind: 'wrong', line: lineCounter.linePos(error.pos[0]).line, message: error.message };
  const top = document.contents;
  if (!isMap(top) && !isEmpty(top))
    return { kind: 'wrong', line: lineOf(top), message: 'Each entry needs the form KEY: VALUE' };
  const entries: Record<string, EntryValue> = {};
  for (const { key, value } of isMap(top) ? top.items : []) {
    const name = ENTRY_NAMES.find((known) => toOptionName(known) === String(key));
    if (name === undefined)
      return { kind: 'wrong', line: lineOf(key), message: `The key ${key} is unknown. ${KEYS}` };
    const read = readValue(ENTRIES[name], value);
    if (read === undefined) {
      const wrong = isMap(value) ? value.items.find((pair) => readText(pair.value) === undefined)?.key : key;
      return { kind: 'wrong', line: lineOf(wrong ?? key), message: `${key} ${FORMS[ENTRIES[name].kind]}` };
    }
    entries[name] = read;
  }
  const findLine = ({ entry, key }: Place): number | undefined => {
    const pair = findPair(top, toOptionName(entry));
    const inner = isSeq(pair?.value) ? pair.value.items[Number(key)] : findPair(pair?.value, key)?.key;
    return pair && lineOf(inner ?? pair.key);
  };
  return { kind: 'parsed', entries, findLine };
}

const KEYS = 'The keys are the options of gnt-ha setup --help';

const FORMS: Readonly<Record<EntrySpec['kind'], string>> = {
  flag: 'must be true or false',
  text: 'needs one value',
  list: 'needs lines of the form "- VALUE" below it',
  pairs: 'needs indented lines of the form "NAME: VALUE" below it',
  nodes: 'needs indented lines of the form "NODE: VALUE" below it',
};

function isEmpty(node: unknown): boolean {
  return node === null || (isScalar(node) && !node.value);
}

function findPair(map: unknown, key: string | undefined): Pair | undefined {
  return isMap(map) ? map.items.find((pair) => String(pair.key) === key) : undefined;
}

function readText(node: unknown): string | undefined {
  return isScalar(node) && !isEmpty(node) ? String(node.value) : undefined;
}

/** Undefined if the value has another form. Ansible's templates write True and False. */
function readValue({ kind, end }: EntrySpec, node: unknown): EntryValue | undefined {
  const text = readText(node);
  if (/^(?:false|no)$/i.test(text ?? '') && (kind === 'flag' || end !== undefined)) return false;
  switch (kind) {
    case 'flag':
      return /^(?:true|yes)$/i.test(text ?? '') || undefined;
    case 'text':
      return text;
    case 'list': {
      const items = isSeq(node) ? node.items.map(readText) : [text];
      return items.every((item) => item !== undefined) ? items : undefined;
    }
    case 'pairs':
    case 'nodes': {
      if (!isMap(node)) return undefined;
      const pairs = node.items.map(({ key, value }) => [String(key), readText(value)]);
      return pairs.every(([, value]) => value !== undefined) ? Object.fromEntries(pairs) : undefined;
    }
  }
}

/** Keeps the comments and the order. Without edits each byte stays. `text`: one that `parseFile` accepts. */
export function editFile(text: string, edits: readonly Edit[]): string {
  if (edits.length === 0) return text;
  const document: Document = parseDocument(text, AS_TEXT);
  const top = isMap(document.contents) ? document.contents : (document.createNode({}) as YAMLMap);
  document.contents = top;
  // A file that has lost its last entry is written as `{}`.
  if (top.items.length === 0) top.flow = false;
  for (const { entry, key, value } of edits) {
    const name = toOptionName(entry);
    if (key !== undefined && !top.has(name)) top.set(name, document.createNode({}));
    const map = key === undefined ? top : (top.get(name) as YAMLMap);
    if (value !== undefined) map.set(key ?? name, typeof value === 'boolean' ? String(value) : value);
    else if (key !== undefined && map.items.length > 1) map.delete(key);
    else removeEntry(document, top, name);
  }
  return document.toString({ lineWidth: 0 });
}

/** The comment above an entry goes with it. But that above the first one may be about the whole file. */
function removeEntry(document: Document, top: YAMLMap, name: string): void {
  const first = top.items[0]?.key;
  if (isScalar(first) && first.value === name && first.commentBefore)
    document.commentBefore = [document.commentBefore ?? [], first.commentBefore].flat().join('\n');
  top.delete(name);
}
