// Parses and edits the configuration file. Load this module with `await import()`: the YAML library is large.

import {
  type Document,
  isAlias,
  isCollection,
  isMap,
  isNode,
  isScalar,
  isSeq,
  LineCounter,
  parseDocument,
} from 'yaml';
import { describeValidValues, isValidValue } from '../cluster/rules/setting-tags.ts';
import {
  type ConfigKeyRule,
  explainUnknownKey,
  FENCE_DEVICES_KEY,
  MAX_FENCE_DEVICES,
  splitConfigKey,
  VALIDATION_RULE_BY_CONFIG_KEY,
} from './rules/config-schema.ts';
import {
  type ConfigFileEdits,
  type ConfigFileValues,
  type ConfigMistake,
  toConfigMistake,
} from './rules/config-values.ts';

/**
 * The YAML parser options that read every value as a string. Without them, a plug named `010` would become a
 * number, and a user named `null` would become null. `FileReader` looks for duplicate keys itself, because
 * the library's search takes quadratic time.
 */
const AS_TEXT = { schema: 'failsafe', prettyErrors: false, uniqueKeys: false } as const;

/** The limit for the entries of one list or map. Each node name is compared with all others. */
const MAX_ENTRIES = 1_000;

/** The number of mistakes after which the rest of the file is not read. */
const MAX_MISTAKES = 20;

/** The characters that an editor or a web page puts in unnoticed, and that YAML would take for text. */
const STRAY_CHARACTERS = [
  [
    /\r(?!$)|[\u0085\u2028\u2029]/u,
    'has a line end other than LF or CRLF. Save the file with Unix line ends',
  ],
  [/^[^#]*?(?! )[\p{Zs}\p{Cf}]/u, 'has a no-break space or an invisible character. Type the line again'],
  [/^[^#]*?[\u2018-\u201f\u00ab\u00bb]/u, 'has a typographic quote. Use " or no quotes'],
] as const;

const SEVERAL_DOCUMENTS = 'begins a second YAML document. Remove the line with --- or ...';

/** Parses the configuration file, and validates its syntax, keys and values against the schema. */
export function parseConfigFile(text: string): Pick<FileReader, 'entries' | 'mistakes' | 'lines'> {
  const lineCounter = new LineCounter();
  const document = parseDocument(text, { ...AS_TEXT, lineCounter });
  const reader = new FileReader(lineCounter);

  const mistake = findStrayCharacter(text) ?? findSyntaxError(document, lineCounter);
  reader.lines.set('', mistake?.line ?? 1);
  if (mistake === undefined) {
    reader.readGroup('', document.contents);
  } else {
    reader.mistakes.push(toConfigMistake(mistake.message, ''));
  }

  return reader;
}

interface LineMistake {
  readonly line: number;
  readonly message: string;
}

function findStrayCharacter(text: string): LineMistake | undefined {
  const lines = text.replace(/^\ufeff/, '').split('\n');

  for (const [index, line] of lines.entries()) {
    const [, message] = STRAY_CHARACTERS.find(([pattern]) => pattern.test(line)) ?? [];
    if (message !== undefined) return { line: index + 1, message };
  }
  return undefined;
}

function findSyntaxError({ errors, warnings }: Document, lineCounter: LineCounter): LineMistake | undefined {
  const error = errors[0] ?? warnings[0];
  if (error === undefined) return undefined;

  const hint = /IMPLICIT_KEY|BAD_INDENT/.test(error.code) ? INDENTATION_HINT : '';
  const message = error.code === 'MULTIPLE_DOCS' ? SEVERAL_DOCUMENTS : error.message + hint;
  return { line: lineCounter.linePos(error.pos[0]).line, message };
}

const INDENTATION_HINT =
  '. Check the indentation here and in the next line, and that a blank follows each colon';

/** An item of a YAML list, or a pair of a YAML map. */
interface YamlChild {
  readonly name: string;
  /** The full key, with the names of all parents. */
  readonly key: string;
  readonly node: unknown;
}

class FileReader {
  /** The parsed values. They are incomplete if the file has mistakes. */
  readonly entries: ConfigFileValues & { devices: object[] } = { devices: [] };
  /** The validation errors. No message quotes a value, because the value might be a secret. */
  readonly mistakes: ConfigMistake[] = [];
  /**
   * Maps each key, such as `corosync.token`, to its line number in the file. The empty key maps to the line
   * with a syntax error, or to line 1 if the syntax is valid.
   */
  readonly lines = new Map<string, number>();
  readonly #lineCounter: LineCounter;

  constructor(lineCounter: LineCounter) {
    this.#lineCounter = lineCounter;
  }

  #refuse(message: string, key: string): void {
    if (this.mistakes.length < MAX_MISTAKES) this.mistakes.push(toConfigMistake(message, key));
  }

  /** Reads the keys of a nested YAML map into `entries`, or into `device` if the map is a fence device. */
  readGroup(group: string, map: unknown, device?: object): void {
    for (const { name, key, node } of this.#listChildren(group, map, 'KEY: VALUE')) {
      if (this.mistakes.length >= MAX_MISTAKES) return;

      const rule = VALIDATION_RULE_BY_CONFIG_KEY.get(key);
      const keyError = name.includes('.') ? 'must be indented below its group' : explainUnknownKey(key);

      if (keyError !== undefined) {
        this.#refuse(keyError, key);
      } else if (key === FENCE_DEVICES_KEY) {
        this.#readDevices(node);
      } else if (rule === undefined) {
        this.readGroup(key, node);
      } else if (device === undefined) {
        Object.assign(this.entries, { [key]: this.#readValue(key, rule, node) });
      } else {
        Object.assign(device, { [name]: this.#readValue(key, rule, node) });
      }
    }
  }

  #readDevices(list: unknown): void {
    const items = this.#listChildren(FENCE_DEVICES_KEY, list, '- agent: AGENT');
    if (items.length > MAX_FENCE_DEVICES) {
      this.#refuse(`can list at most ${MAX_FENCE_DEVICES} devices`, FENCE_DEVICES_KEY);
    }

    for (const { key, node } of items.slice(0, MAX_FENCE_DEVICES)) {
      const device = {};
      this.entries.devices.push(device);
      this.readGroup(key, node, device);
    }
  }

  #readValue(key: string, rule: ConfigKeyRule, node: unknown): unknown {
    if (rule.mapOf !== undefined) {
      const pairs = this.#listChildren(key, node, `${rule.mapOf}: VALUE`);
      return Object.fromEntries(pairs.map((pair) => [pair.name, this.#readText(pair.key, rule, pair.node)]));
    }

    return rule.type === 'list'
      ? this.#listChildren(key, node, '- VALUE').map((item) => this.#readText(item.key, rule, item.node))
      : this.#readText(key, rule, node);
  }

  #readText(key: string, rule: ConfigKeyRule, node: unknown): string {
    const written = isScalar(node) ? String(node.value ?? '') : '';
    const text = 'pattern' in rule ? written : normalizeBoolean(written);

    if (isAlias(node)) {
      this.#refuse(ALIAS, key);
    } else if (isScalar(node) && node.type === 'PLAIN' && this.#spansLines(node.range)) {
      this.#refuse('continues in the next line. Check the indentation of that line', key);
    } else if (/\p{Cc}/u.test(text) || !isValidValue(rule, text)) {
      const isEmpty = text === '' && !isCollection(node);
      this.#refuse(`must be ${describeValidValues(rule)}${isEmpty ? ', but is empty' : ''}`, key);
    }
    return text;
  }

  #spansLines(range: readonly number[] | null | undefined): boolean {
    const [start = 0, end = 0] = range ?? [];
    return this.#lineCounter.linePos(start).line !== this.#lineCounter.linePos(end).line;
  }

  /**
   * Lists the children of a YAML list or map, and stores their line numbers. A key with only comments below
   * it is treated as an empty list or map.
   *
   * @param form The expected form of each line, for the error message. A leading dash means a list.
   */
  #listChildren(parent: string, collection: unknown, form: string): readonly YamlChild[] {
    const names = new Set<string>();
    const toChild = (name: string, start: unknown, node: unknown): YamlChild => {
      const key = parent === '' ? name : `${parent}.${name}`;
      if (names.has(name)) this.#refuse('this key appears earlier in the file. Merge the two entries', key);

      names.add(name);
      this.lines.set(key, this.#lineCounter.linePos((isNode(start) && start.range?.[0]) || 0).line);
      return { name, key, node };
    };

    if (isCollection(collection) && collection.items.length > MAX_ENTRIES) {
      this.#refuse(`has more than ${MAX_ENTRIES} entries`, parent);
      return [];
    }

    const isList = form.startsWith('-');
    if (isList && isSeq(collection)) {
      return collection.items.map((item, index) => toChild(`${index}`, item, item));
    }
    if (!isList && isMap(collection)) {
      return collection.items.map(({ key, value }) => toChild(`${key}`, key, value));
    }

    const isEmpty = collection === null || (isScalar(collection) && !collection.value);
    if (!isEmpty) {
      this.#refuse(isAlias(collection) ? ALIAS : `must contain lines of the form "${form}"`, parent);
    }
    return [];
  }
}

const ALIAS =
  'is a YAML alias, which setup does not support. Repeat the value, or quote it if it begins with *';

/** Converts True, False, yes, no, on and off, which are common in files from Ansible, to true and false. */
function normalizeBoolean(text: string): string {
  return text.replace(/^(?:true|yes|on)$/i, 'true').replace(/^(?:false|no|off)$/i, 'false');
}

/**
 * Applies edits to the text of a valid configuration file, and keeps its comments and the order of its keys.
 * If no value changes, the text is returned as it is.
 */
export function editConfigFile(text: string, edits: ConfigFileEdits): string {
  const document: Document = parseDocument(text, AS_TEXT);
  const before = JSON.stringify(document);

  for (const [key, value] of Object.entries(edits)) {
    if (key.endsWith('+')) {
      extendList(document, splitConfigKey(key.slice(0, -1)), [value].flat());
    } else if (value.length === 0) {
      removeKey(document, splitConfigKey(key));
    } else {
      setKey(document, splitConfigKey(key), value);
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

function setKey(document: Document, path: readonly string[], value: ConfigFileEdits[string]): void {
  // Create the parent groups that are missing or empty.
  for (const group of path.map((_, length) => path.slice(0, length))) {
    const old = document.getIn(group, true);
    if (isCollection(old) && old.items.length > 0) continue;

    const created = document.createNode(group.join('.') === FENCE_DEVICES_KEY ? [{}] : {});
    // If a section holds only comments, the parser attaches them to its empty value. Move them to the new
    // collection that replaces this value, so that they are not lost.
    if (isNode(old)) created.commentBefore = joinComments(old.commentBefore, old.comment);
    document.setIn(group, created);
  }

  // Pass a string as it is, not as a YAML node: only then does the library keep the old value's comment.
  document.setIn(path, typeof value === 'string' ? value : document.createNode(value));
}

function joinComments(...comments: readonly (string | null | undefined)[]): string {
  return comments.filter((comment) => typeof comment === 'string').join('\n');
}

/** Removes a key with the comment above it, and every parent group that becomes empty. */
function removeKey(document: Document, path: readonly string[]): void {
  const parent = document.getIn(path.slice(0, -1), true);
  if (path.length === 0 || !isCollection(parent) || !document.hasIn(path)) return;

  // The comment above the first key is the header of the file, and must stay.
  const first = path.length === 1 && isMap(parent) ? parent.items[0]?.key : undefined;
  if (isScalar(first) && first.value === path[0] && first.commentBefore) {
    document.commentBefore = joinComments(document.commentBefore, first.commentBefore);
  }

  document.deleteIn(path);
  if (parent.items.length === 0) removeKey(document, path.slice(0, -1));
}
