// Generates docs/reference/tags.md: the table of all tags.

import { RECORDS } from './records.ts';
import { SETTING_TAGS } from './settings.ts';
import type { TagGroup } from './tag.ts';

export const TAG_GROUPS: readonly TagGroup[] = [...SETTING_TAGS, RECORDS];

const HEAD = `# Ganeti tags

Set a tag on the Ganeti master, with the command for its object:

\`\`\`sh
gnt-cluster add-tags TAG
gnt-group add-tags GROUP TAG
gnt-instance add-tags INSTANCE TAG
\`\`\`

In the tags below, words in capitals are placeholders. The [settings](settings.md) give the valid values.
[\`gnt-ha check\`](checks.md) reports ganeti-ha tags that are misspelled or have no effect.
`;

export function tagsPage(): string {
  return [HEAD, ...TAG_GROUPS.map(groupSection)].join('\n');
}

function groupSection({ title, text, tags }: TagGroup): string {
  const columns = ['tag', 'on', 'set by', 'meaning', 'default'];
  const rows = tags.map(({ name, on, setBy, meaning, fallback }) => [
    `\`${name}\``,
    on.join(', '),
    setBy,
    meaning,
    fallback,
  ]);
  const table = [columns, columns.map(() => '---'), ...rows].map((cells) => `| ${cells.join(' | ')} |\n`);
  return `## ${title}\n\n${text}\n\n${table.join('')}`;
}
