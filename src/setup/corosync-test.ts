// Lets Corosync itself judge corosync.conf before setup distributes it. A file that Corosync refuses does no
// harm to a running cluster, but keeps each node out of the cluster after its next boot.

import { type Attempt, DONE, failure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { COROSYNC_TRIAL_FILE } from '../env/paths.ts';
import { describeCommandFailure } from '../env/tools.ts';
import { readTypedFile } from '../env/typed-file.ts';
import { COROSYNC_CONF_FILE, isWrittenBySetup } from '../pacemaker/corosync-conf.ts';
import { findMistakeThatCorosyncAccepts } from './rules/corosync.ts';
import type { SetupFacts, SetupStep } from './rules/facts.ts';
import { findMasterHostReport } from './rules/remote.ts';

/** Corosync may have to resolve the addresses of the members. */
const TIMEOUT_MS = 60_000;

/** Corosync prints only syntax errors by itself. It reports other errors as the file's `logging` says. */
const LOG_TO_STDERR = '\nlogging {\nto_stderr: yes\nto_syslog: no\n}\n';

/** Tests the master's corosync.conf, if setup manages the cluster. Setup's own parser accepts any text. */
export async function testEditedCorosyncConf(env: Env, facts: SetupFacts): Promise<Attempt> {
  const isManaged = facts.nodes.some(({ report }) => isWrittenBySetup(report?.corosyncConf));
  if (!isManaged) return DONE;

  const read = readTypedFile(env.files, COROSYNC_CONF_FILE);
  if (read.kind === 'unreadable') return failure(read.message);

  // The report still has a byte order mark, which Corosync refuses.
  const conf = findMasterHostReport(facts)?.corosyncConf ?? '';
  if (!isWrittenBySetup(conf)) return DONE;

  const mistake = (await askCorosync(env, conf)) ?? findMistakeThatCorosyncAccepts(conf);
  return mistake === undefined
    ? DONE
    : failure(`${COROSYNC_CONF_FILE} cannot be used: ${mistake}\nCorrect it before this node boots again.`);
}

/**
 * Tests the corosync.conf that the steps would write. A new cluster has no key yet, without which Corosync
 * refuses any file, so one of the steps tests its file.
 */
export async function testPlannedCorosyncConf(
  env: Env,
  facts: SetupFacts,
  steps: readonly SetupStep[],
): Promise<Attempt> {
  const write = steps.filter((step) => 'file' in step).find(({ file }) => file === COROSYNC_CONF_FILE);
  if (write === undefined || !isWrittenBySetup(findMasterHostReport(facts)?.corosyncConf)) return DONE;

  const mistake = await askCorosync(env, write.content);
  return mistake === undefined
    ? DONE
    : failure(`With the changes of this setup, ${COROSYNC_CONF_FILE} could not be used: ${mistake}`);
}

/** Returns why `corosync -t` refuses the text, or undefined if it accepts it. */
async function askCorosync(env: Env, conf: string): Promise<string | undefined> {
  const written = env.files.write(COROSYNC_TRIAL_FILE, conf + LOG_TO_STDERR);
  if (written.kind === 'failed') return `it cannot be tested: ${written.message}`;

  const args = ['-t', '-c', COROSYNC_TRIAL_FILE];
  const outcome = await env.run({ program: 'corosync', args, timeoutMs: TIMEOUT_MS });
  env.files.remove(COROSYNC_TRIAL_FILE);
  if (outcome.kind !== 'exited') return `it cannot be tested: ${describeCommandFailure(outcome)}`;
  if (outcome.code === 0) return undefined;

  const error = /(?:^parser error:|\b(?:error|crit) +\[\w+ *\]) (.+)/m.exec(outcome.stderr)?.[1];
  const reason = error?.replace(`${COROSYNC_TRIAL_FILE}:`, 'line ') ?? describeCommandFailure(outcome);
  return `"corosync -t" says: ${reason}`;
}
