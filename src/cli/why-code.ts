// `gnt-ha why CODE`: prints the page of a reason code, from the documentation that the package installs.

import { posix } from 'node:path';
import type { CommandIo, Env } from '../env/env.ts';
import { DOCS_DIR } from '../env/paths.ts';
import { REASONS } from '../ocf/reasons.ts';
import { failWith, USAGE_ERROR } from './shared.ts';

const PAGES = `${DOCS_DIR}/reference/reasons`;

/** Nobody can click in a terminal. So a link to another page becomes the path of its file. A code needs no link. */
function spellOutLinks(page: string): string {
  return page.replace(/\[([^\]]+)\]\(([\w./-]+\.md)(?:#[^)]*)?\)/g, (_, text: string, target: string) =>
    text in REASONS ? text : `${text} (${posix.join(PAGES, target)})`,
  );
}

/** Needs neither root nor a cluster. Returns the exit code. */
export function printCodePage(env: Env, code: string, io: CommandIo): number {
  if (!(code in REASONS))
    return failWith(io, `${code} is not a reason code. All codes are in ${PAGES}`, USAGE_ERROR);
  const page = env.files.read(`${PAGES}/${code}.md`);
  if (page.kind !== 'text')
    return failWith(io, `${PAGES}/${code}.md cannot be read. Install the package ganeti-ha again.`);
  io.print(spellOutLinks(page.text));
  return 0;
}
