// Tests that nothing which we print or install sends an administrator to a tool of Pacemaker or Corosync.

import assert from 'node:assert/strict';
import { statSync } from 'node:fs';
import { join } from 'node:path';
import { it } from 'node:test';
import { PROJECT, readText } from '../docs/project.ts';
import { filesOf } from '../runner/files.ts';

const TOOL =
  '(?:crm_(?!config)[a-z]+|crmadmin|cibadmin|cibsecret|stonith_admin|attrd_updater|corosync-(?:quorumtool|cfgtool|cmapctl|qdevice-tool))';

/** Our code never runs these two, so each use with a word after it is advice. */
const SHELLS = /\b(?:pcs|crm) [a-z]/;

/** The code runs the other tools, and names them in errors. Advice has an option, or words that lead to the command. */
const ADVICE = new RegExp(
  `\\b${TOOL} -|(?:(?<!message): |\\b(?:run|see|use|with) )\\\\?\`?${TOOL}\\b(?!:)`,
  'i',
);

/** In a page each mention is advice. */
const MENTION = new RegExp(`\\b(?:pcs|crmsh|crm|${TOOL})\\b`);

/** A page may show users of these tools where their guide is. */
const LINK_TO_MANUAL_SETUP = /\[[^\]]*\]\([^)]*pcs-crmsh\.md\)/g;

/** Commands that the product runs itself, lists in a dry run, or names in an error. */
const OWN_USES = [
  'message: `crm_node -',
  'crm_node --list printed',
  'cibadmin --modify --allow-create --xml-pipe <<END',
  'timeout -s KILL 5 cibadmin --query',
  'cibadmin --query --no-children >/dev/null',
  "'corosync-qdevice-tool -s | grep",
  'done; corosync-qdevice-tool -s; exit 1',
];

const COMMENT = /^\s*(?:\/\/|\/\*|\*|#)/;

/** The upgrade steps that the package prints for those who do not use setup. */
const FOR_MANUAL_SETUP = [
  'If you configured Pacemaker with pcs or crmsh',
  '--name ganeti-ha-drbd-handler --delete',
];

function isAdvice(line: string): boolean {
  const isExcused = [...OWN_USES, ...FOR_MANUAL_SETUP].some((use) => line.includes(use));
  if (COMMENT.test(line) || isExcused) return false;
  return SHELLS.test(line) || ADVICE.test(line);
}

function findLines(isFound: (line: string) => boolean, ...patterns: readonly string[]): readonly string[] {
  const files = filesOf(...patterns).filter((file) => statSync(join(PROJECT, file)).isFile());
  assert.ok(files.length > 0);
  return files.flatMap((file) =>
    readText(file)
      .split('\n')
      .flatMap((line) => (isFound(line) ? `${file}: ${line.trim()}` : [])),
  );
}

it('advice is told from a call and from an error', () => {
  const advice = ["'Run: pcs status'", "'See: crm_mon'", "'see `crm_node`'", "'Or crm_resource --cleanup'"];
  assert.deepEqual(advice.filter(isAdvice), advice);
  assert.deepEqual(["program: 'crm_mon',", "'crm_mon: no answer'", '// crm_mon -1'].filter(isAdvice), []);
});

it('no message, script, alert or man page needs a tool of Pacemaker', () => {
  assert.deepEqual(findLines(isAdvice, 'src/**/*.ts', 'agents/**/*', 'packaging/**/*'), []);
});

/** The pages for those who configure by hand are missing here, and those with a section for them. */
const DAILY = `tutorials/try-the-lab how-to/install how-to/recover how-to/repair-policy how-to/hardware-faults
  explanation/architecture explanation/failures reference/checks reference/commands
  reference/ganeti-interfaces`.split(/\s+/);

it('no page of a reason and no page for daily work names one', () => {
  const pages = ['docs/reference/reasons/*.md', ...DAILY.map((page) => `docs/${page}.md`)];
  assert.deepEqual(
    findLines((line) => MENTION.test(line.replace(LINK_TO_MANUAL_SETUP, '')), ...pages),
    [],
  );
});

it('the README names one only in its section on the agents', () => {
  const sections = readText('README.md').split('\n## ');
  const titles = sections.filter((section) => MENTION.test(section)).map((section) => section.split('\n')[0]);
  assert.deepEqual(titles, ['The two OCF agents']);
});
