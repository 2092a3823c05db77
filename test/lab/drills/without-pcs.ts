// Helpers for drills on hosts without pcs and crmsh. They rely on `gnt-ha status`, and never clean up after
// ganeti-ha.

import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { SETUP_LOG_FILE } from '../../../src/env/paths.ts';
import { removePacemakerCluster } from '../configure.ts';
import { masterOf } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { checkHistory, type ExpectedOutcome, markNow } from './invariants.ts';
import { openOwnLab } from './open-lab.ts';
import { readStatus } from './setup-assertions.ts';

/**
 * Opens a lab with Ganeti but no Pacemaker cluster. ganeti-watcher is off, so it cannot start a daemon that
 * ganeti-ha forgot.
 */
export async function openLabWithoutPcs(hosts: number): Promise<Lab> {
  const lab = await openOwnLab(hosts);
  await removePacemakerCluster(lab);
  await Promise.all(
    lab.hosts.map((host) => runScript(lab, host, 'dpkg --remove pcs crmsh && ! which pcs crm')),
  );
  return lab;
}

/** Runs a script, asserts its exit code, and returns its stdout and stderr. */
export async function runScript(lab: Lab, host: string, script: string, expected = 0): Promise<string> {
  const options = { check: false, env: { DEBIAN_FRONTEND: 'noninteractive' }, timeoutMs: 240_000 };
  const { code, stdout, stderr } = await lab.exec(host, script, options);
  assert.equal(code, expected, `${host}: ${script}: ${stdout}${stderr}`);
  return stdout + stderr;
}

/** Runs a command of Ganeti, and waits for the setup that its hook starts. */
export async function changeNodes(lab: Lab, master: string, command: string): Promise<void> {
  assert.match(
    await runScript(lab, master, `rm -f ${SETUP_LOG_FILE}; ${command}`),
    /Pacemaker is being updated/,
  );

  const hasEnded = async (): Promise<string | NotYet> => {
    const log = await runScript(lab, master, `cat ${SETUP_LOG_FILE}`);
    return /^Done|Nothing was changed|same command again/m.test(log) ? log : new NotYet(log);
  };
  assert.match(await lab.waitFor('the setup of the hook', hasEnded, 150_000, 1_000), /^Done/m);
}

/** Waits until the cluster is healthy with exactly these hosts. */
export async function waitForHealth(lab: Lab, hosts: readonly string[]): Promise<void> {
  const master = await masterOf(lab);
  const isHealthy = async (): Promise<true | NotYet> => {
    const { health, isActing, summary, problems } = await readStatus(lab, master);
    return (health === 'ok' && !isActing) || new NotYet(JSON.stringify({ summary, problems }));
  };

  await lab.waitFor('gnt-ha status says OK', isHealthy, 120_000, 2_000);
  assert.deepEqual(await lab.membersOnline(master), hosts);
}

/**
 * Defines steps that build on each other. Unless a step returns another expectation, nothing is fenced and
 * nothing fails.
 */
export function stepsOn(getLab: () => Lab) {
  return (title: string, act: (t: TestContext) => Promise<ExpectedOutcome | undefined>): void => {
    test(title, async (t) => {
      const lab = getLab();
      const mark = markNow(lab);
      checkHistory(lab, mark, await act(t));
    });
  };
}
