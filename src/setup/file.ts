// Reads and edits the text of the configuration file. Import it with `await import()`: the YAML library is large.

import { type Document, isCollection, isMap, isNode, isScalar, isSeq, parseDocument } from 'yaml';
import { describeValues, isValidValue } from '../cluster/rules/setting-tags.ts';
import { type Edits, type Entries, type Mistake, mistake } from './rules/entries.ts';
import {
  DEVICES,
  explainUnknownKey,
  KEY_RULES,
  type KeyRule,
  MAX_DEVICES,
  splitKey,
} from './rules/schema.ts';

/** Each value is a text. Otherwise the plug 010 would become 10, and the user `null` nothing. */
const AS_TEXT = { schema: 'failsafe', prettyErrors: false } as const;

const DUPLICATE = 'this key appears earlier in the file. Merge the two entries';

/** Checks the syntax, the keys and each value against the schema. */
export function parseFile(text: string): Pick<FileReader, 'entries' | 'mistakes' | 'lines'> {
  const document = parseDocument(text, AS_TEXT);
  const reader = new FileReader(text);
  const [error] = [...document.errors, ...document.warnings];
  reader.noteLine('', error?.pos[0]);
  if (error === undefined) {
    reader.readGroup('', document.contents);
  } else {
    reader.mistakes.push(mistake(error.code === 'DUPLICATE_KEY' ? DUPLICATE : error.message, ''));
  }
  return reader;
}

class FileReader {
  /** Incomplete if there are mistakes. */
  readonly entries: Entries & { devices: object[] } = { devices: [] };
  /** No message repeats a value, which might be a secret. */
  readonly mistakes: Mistake[] = [];
  /** The line of each full key, from 1. The empty key stands for the file as a whole, or for its syntax error. */
  readonly lines = new Map<string, number>();
  readonly #text: string;

  constructor(text: string) {
    this.#text = text;
  }

  noteLine(key: string, offset = 0): void {
    this.lines.set(key, this.#text.slice(0, offset).split('\n').length);
  }

  /** `device`: takes the values, if the group is a fence device. */
  readGroup(group: string, map: unknown, device?: object): void {
    for (const { name, key, node } of this.#listChildren(group, map, 'KEY: VALUE')) {
      const rule = KEY_RULES.get(key);
      const unknown = name.includes('.') ? 'must be indented below its group' : explainUnknownKey(key);
      if (unknown !== undefined) {
        this.mistakes.push(mistake(unknown, key));
      } else if (key === DEVICES) {
        this.#readDevices(node);
      } else if (rule === undefined) {
        this.readGroup(key, node);
      } else {
        Object.assign(device ?? this.entries, { [device ? name : key]: this.#readValue(key, rule, node) });
      }
    }
  }

  #readDevices(list: unknown): void {
    const items = this.#listChildren(DEVICES, list, '- agent: AGENT');
    if (items.length > MAX_DEVICES) {
      this.mistakes.push(mistake(`can list at most ${MAX_DEVICES} devices`, DEVICES));
    }
    for (const { key, node } of items) {
      this.entries.devices.push({});
      this.readGroup(key, node, this.entries.devices.at(-1));
    }
  }

  #readValue(key: string, rule: KeyRule, node: unknown): unknown {
    if (rule.mapOf !== undefined) {
      const pairs = this.#listChildren(key, node, `${rule.mapOf}: VALUE`);
      return Object.fromEntries(pairs.map((pair) => [pair.name, this.#readText(pair.key, rule, pair.node)]));
    }
    return rule.type === 'list'
      ? this.#listChildren(key, node, '- VALUE').map((item) => this.#readText(item.key, rule, item.node))
      : this.#readText(key, rule, node);
  }

  #readText(key: string, rule: KeyRule, node: unknown): string {
    const written = isScalar(node) ? String(node.value ?? '') : '';
    // Ansible's templates write True and False, and its users yes and no.
    const text =
      'pattern' in rule
        ? written
        : written.replace(/^(?:true|yes)$/i, 'true').replace(/^(?:false|no)$/i, 'false');
    if (/\p{Cc}/u.test(text) || !isValidValue(rule, text)) {
      this.mistakes.push(mistake(`must be ${describeValues(rule)}`, key));
    }
    return text;
  }

  /** `form`: of each line. It begins with a dash for a list. A key with only comments below it has no children. */
  #listChildren(parent: string, collection: unknown, form: string) {
    const toChild = (name: string, start: unknown, node: unknown) => {
      const key = parent === '' ? name : `${parent}.${name}`;
      this.noteLine(key, isNode(start) ? start.range?.[0] : 0);
      return { name, key, node };
    };
    const isList = form.startsWith('-');
    if (isList && isSeq(collection)) {
      return collection.items.map((item, index) => toChild(`${index}`, item, item));
    }
    if (!isList && isMap(collection)) {
      return collection.items.map(({ key, value }) => toChild(`${key}`, key, value));
    }
    if (collection !== null && !(isScalar(collection) && !collection.value)) {
      this.mistakes.push(mistake(`must contain lines of the form "${form}"`, parent));
    }
    return [];
  }
}

/** Keeps the comments and the order. If no value changes, each byte stays. `text`: a file without mistakes. */
export function editFile(text: string, edits: Edits): string {
  const document: Document = parseDocument(text, AS_TEXT);
  const before = JSON.stringify(document);
  for (const [key, value] of Object.entries(edits)) {
    if (key.endsWith('+')) {
      extendList(document, splitKey(key.slice(0, -1)), [value].flat());
    } else if (value.length === 0) {
      removeKey(document, splitKey(key));
    } else {
      setKey(document, splitKey(key), value);
    }
  }
  return JSON.stringify(document) === before ? text : document.toString({ lineWidth: 0 });
}

function extendList(document: Document, path: readonly string[], items: readonly string[]): void {
  const list = document.getIn(path);
  if (isSeq(list)) {
    list.items.push(...items.filter((item) => !list.toJSON().includes(item)));
  } else {
    setKey(document, path, items);
  }
}

function setKey(document: Document, path: readonly string[], value: Edits[string]): void {
  for (const group of path.map((_, length) => path.slice(0, length))) {
    const old = document.getIn(group, true);
    if (isCollection(old) && old.items.length > 0) continue;
    const created = document.createNode(group.join('.') === DEVICES ? [{}] : {});
    // The comments below a group without keys belong to its empty value.
    if (isNode(old)) created.commentBefore = [old.commentBefore ?? [], old.comment ?? []].flat().join('\n');
    document.setIn(group, created);
  }
  // Only a plain value keeps the comment of the one that it replaces.
  document.setIn(path, typeof value === 'string' ? value : document.createNode(value));
}

/** Also removes a group that becomes empty. The comment above a key goes with it, unless it is the first of the file. */
function removeKey(document: Document, path: readonly string[]): void {
  const parent = document.getIn(path.slice(0, -1), true);
  if (path.length === 0 || !isCollection(parent) || !document.hasIn(path)) return;
  const first = path.length === 1 && isMap(parent) ? parent.items[0]?.key : undefined;
  if (isScalar(first) && first.value === path[0] && first.commentBefore) {
    document.commentBefore = [document.commentBefore ?? [], first.commentBefore].flat().join('\n');
  }
  document.deleteIn(path);
  if (parent.items.length === 0) removeKey(document, path.slice(0, -1));
}
