// The syntax of corosync.conf(5), as a tree that can be changed without a loss of settings or comments.

export interface ConfSection {
  readonly kind: 'section';
  readonly name: string;
  readonly items: readonly ConfItem[];
}

/** One element of corosync.conf: a section, a setting, or any other line. */
export type ConfItem =
  | ConfSection
  | { readonly kind: 'setting'; readonly name: string; readonly value: string }
  /** A comment, or a line that we do not understand. */
  | { readonly kind: 'text'; readonly text: string };

export function createConfSection(name: string, items: readonly ConfItem[]): ConfSection {
  return { kind: 'section', name, items };
}

export function createConfSetting(name: string, value: string | number): ConfItem {
  return { kind: 'setting', name, value: String(value) };
}

/**
 * Parses corosync.conf without ever throwing. Empty lines and indentation are dropped, and an unclosed
 * section ends with the file.
 */
export function parseConf(text: string): readonly ConfItem[] {
  const top: ConfItem[] = [];
  const open: ConfItem[][] = [];

  for (const untrimmed of text.split('\n')) {
    const line = untrimmed.trim();
    if (line === '') continue;

    const items = open.at(-1) ?? top;
    const [, sectionName] = /^(\w+)\s*\{$/.exec(line) ?? [];
    const [, name, value = ''] = /^([\w.]+)\s*:\s*(.*)$/.exec(line) ?? [];
    if (sectionName !== undefined) {
      const inner: ConfItem[] = [];
      items.push(createConfSection(sectionName, inner));
      open.push(inner);
    } else if (line === '}') {
      open.pop();
    } else {
      items.push(name === undefined ? { kind: 'text', text: line } : createConfSetting(name, value));
    }
  }

  return top;
}

/** Formats a tree from `parseConf` as the text of corosync.conf. */
export function formatConf(items: readonly ConfItem[], indent = ''): string {
  const format = (item: ConfItem): string => {
    switch (item.kind) {
      case 'section':
        return `${item.name} {\n${formatConf(item.items, `${indent}  `)}${indent}}`;
      case 'setting':
        return `${item.name}: ${item.value}`;
      case 'text':
        return item.text;
    }
  };

  return items.map((item) => `${indent}${format(item)}\n`).join('');
}

/** Returns all sections with this name, such as each `node`. */
export function listSectionsNamed(items: readonly ConfItem[], name: string): readonly ConfSection[] {
  return items.filter((item): item is ConfSection => item.kind === 'section' && item.name === name);
}

/**
 * Flattens the items into pairs of path and value, such as `['quorum.two_node', '1']`. Sections are listed
 * too, as in `['quorum', '']`.
 */
export function listSettings(
  items: readonly ConfItem[],
): readonly (readonly [path: string, value: string])[] {
  const settings: [string, string][] = [];

  for (const item of items) {
    if (item.kind === 'setting') {
      settings.push([item.name, item.value]);
    } else if (item.kind === 'section') {
      settings.push([item.name, '']);
      for (const [path, value] of listSettings(item.items)) settings.push([`${item.name}.${path}`, value]);
    }
  }

  return settings;
}

/** Returns the value at a path such as `totem.token`. As in Corosync, the last of several settings wins. */
export function readConfValue(items: readonly ConfItem[], path: string): string | undefined {
  return listSettings(items).findLast(([found]) => found === path)?.[1];
}

/** Changes the items of the last section with this name. A missing section is added. */
export function changeSection(
  items: readonly ConfItem[],
  name: string,
  change: (inner: readonly ConfItem[]) => readonly ConfItem[],
): readonly ConfItem[] {
  const old = listSectionsNamed(items, name).at(-1);
  const changed = createConfSection(name, change(old?.items ?? []));
  return old === undefined ? [...items, changed] : items.map((item) => (item === old ? changed : item));
}

/**
 * Returns the items with a setting replaced in place, or appended if it is new. An undefined value removes
 * it.
 */
export function setOrRemoveConfSetting(
  items: readonly ConfItem[],
  name: string,
  value: string | number | undefined,
): readonly ConfItem[] {
  const isOld = (item: ConfItem): boolean => item.kind === 'setting' && item.name === name;
  if (value === undefined) return items.filter((item) => !isOld(item));

  const wanted = createConfSetting(name, value);
  if (!items.some(isOld)) return [...items, wanted];
  return items.map((item) => (isOld(item) ? wanted : item));
}
