// `gnt-ha explain`: prints the page of a reason code, from the documentation that the package installs.

import { posix } from 'node:path';
import { Command } from 'commander';
import { DOCS_DIR } from '../env/paths.ts';
import { REASONS } from '../ocf/reasons.ts';
import { failWith, type Subcommand, USAGE_ERROR } from './shared.ts';

const PAGES = `${DOCS_DIR}/reasons`;

/** Reads `GNH330`, `gnh330` and `330`. Undefined if there is no such code. */
export function parseCode(typed: string): string | undefined {
  const code = `GNH${typed.replace(/^GNH/i, '').padStart(3, '0')}`;
  return typed !== '' && code in REASONS ? code : undefined;
}

/** Nobody can click in a terminal. So a link to another page becomes the path of its file. A code needs no link. */
function spellOutLinks(page: string): string {
  return page.replace(/\[([^\]]+)\]\(([\w./-]+\.md)(?:#[^)]*)?\)/g, (_, text: string, target: string) =>
    text in REASONS ? text : `${text} (${posix.join(PAGES, target)})`,
  );
}

export const explainCommand: Subcommand = {
  describe: () =>
    new Command('explain')
      .description(
        `print the page of a reason code: what happened, what was not done, and what to do. All pages are in ${DOCS_DIR}. Needs neither root nor a cluster`,
      )
      .argument('<code>', 'a code from a message, such as GNH330, or only its number'),
  run: async (env, command, io) => {
    const [typed = ''] = command.args;
    const code = parseCode(typed);
    if (code === undefined) {
      io.warn(`"${typed}" is no reason code. A code looks like GNH330. All codes are in ${PAGES}\n`);
      return USAGE_ERROR;
    }
    const page = env.files.read(`${PAGES}/${code}.md`);
    if (page.kind !== 'text')
      return failWith(io, `${PAGES}/${code}.md cannot be read. Install the package ganeti-ha again.`);
    io.print(spellOutLinks(page.text));
    return 0;
  },
};
