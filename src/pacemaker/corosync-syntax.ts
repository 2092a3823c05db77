// The syntax of corosync.conf(5), as a tree that can be changed without a loss of settings or comments.

export interface Section {
  readonly kind: 'section';
  readonly name: string;
  readonly items: readonly Item[];
}

export type Item =
  | Section
  | { readonly kind: 'setting'; readonly name: string; readonly value: string }
  /** A comment, or a line that we do not understand. */
  | { readonly kind: 'text'; readonly text: string };

export function section(name: string, items: readonly Item[]): Section {
  return { kind: 'section', name, items };
}

export function setting(name: string, value: string | number): Item {
  return { kind: 'setting', name, value: String(value) };
}

/** Never throws. Empty lines and indentation are dropped. A section that is not closed ends with the file. */
export function parseConf(text: string): readonly Item[] {
  const top: Item[] = [];
  const open: Item[][] = [];
  for (const line of text.split('\n').flatMap((untrimmed) => untrimmed.trim() || [])) {
    const items = open.at(-1) ?? top;
    const [, sectionName] = /^(\w+)\s*\{$/.exec(line) ?? [];
    const [, name, value = ''] = /^([\w.]+)\s*:\s*(.*)$/.exec(line) ?? [];
    if (sectionName !== undefined) {
      const inner: Item[] = [];
      items.push(section(sectionName, inner));
      open.push(inner);
    } else if (line === '}') {
      open.pop();
    } else {
      items.push(name === undefined ? { kind: 'text', text: line } : setting(name, value));
    }
  }
  return top;
}

export function formatConf(items: readonly Item[], indent = ''): string {
  const format = (item: Item): string => {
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
export function sectionsIn(items: readonly Item[], name: string): readonly Section[] {
  return items.filter((item): item is Section => item.kind === 'section' && item.name === name);
}

/** Returns each setting by its path, such as `quorum.two_node`, and each section with an empty value. */
export function listSettings(items: readonly Item[]): readonly (readonly [path: string, value: string])[] {
  return items.flatMap((item): readonly (readonly [string, string])[] => {
    if (item.kind === 'text') return [];
    if (item.kind === 'setting') return [[item.name, item.value]];
    const inner = listSettings(item.items).map(([path, value]) => [`${item.name}.${path}`, value] as const);
    return [[item.name, ''], ...inner];
  });
}

/** `path`: such as `totem.token`. Of two equal settings Corosync takes the last one. */
export function readConfValue(items: readonly Item[], path: string): string | undefined {
  return listSettings(items).findLast(([found]) => found === path)?.[1];
}

/** Changes the items of the last section with this name. A missing section is added. */
export function changeSection(
  items: readonly Item[],
  name: string,
  change: (inner: readonly Item[]) => readonly Item[],
): readonly Item[] {
  const old = sectionsIn(items, name).at(-1);
  const changed = section(name, change(old?.items ?? []));
  return old === undefined ? [...items, changed] : items.map((item) => (item === old ? changed : item));
}

/** Sets a value in its place, or at the end. Undefined removes the setting. */
export function withSetting(
  items: readonly Item[],
  name: string,
  value: string | number | undefined,
): readonly Item[] {
  const isOld = (item: Item): boolean => item.kind === 'setting' && item.name === name;
  const wanted = value === undefined ? [] : [setting(name, value)];
  return items.some(isOld) ? items.flatMap((item) => (isOld(item) ? wanted : [item])) : [...items, ...wanted];
}
