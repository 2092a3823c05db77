// Asserts what a cluster guarantees after setup: `gnt-ha check` finds nothing, and instances survive their
// node.

import assert from 'node:assert/strict';
import * as v from 'valibot';
import { ACCEPTED_WARNING_TAG_PREFIX, type CheckStatus } from '../../../src/check/rules/finding.ts';
import { LAST_APPLIED_SETUP_FILE } from '../../../src/env/paths.ts';
import { HEALTH_STATES } from '../../../src/health/rules/health.ts';
import { CHECK_SHAPE, STATUS_SHAPE } from '../../src/cli/json-shapes.ts';
import { listInstances, masterOf } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { fullName, shortName } from '../network.ts';
import { listDoubleRuns, runsOn } from '../running.ts';
import { waitForOffline } from '../timeline.ts';

/** Runs `gnt-ha check` on h1, asserts that its exit code matches its report, and returns the report. */
export async function runHaCheck(
  lab: Lab,
  ...words: readonly string[]
): Promise<v.InferOutput<typeof CHECK_SHAPE>> {
  const { code, stdout } = await lab.exec('h1', ['gnt-ha', 'check', '-o', 'json', ...words], {
    check: false,
    timeoutMs: 90_000,
  });

  const report = v.parse(CHECK_SHAPE, JSON.parse(stdout));
  assert.equal(code, HEALTH_STATES.indexOf(report.status));
  return report;
}

/**
 * The lab's known weaknesses: it has one network, usually no mail server, and the snippets create no fencing
 * levels.
 */
const WEAKNESSES = ['single-link', 'bmc-only', 'no-notifications', 'no-fencing-wait'];

const ACCEPTED = WEAKNESSES.map((weakness) => ACCEPTED_WARNING_TAG_PREFIX + weakness);

/**
 * Makes `gnt-ha check` accept the lab's weaknesses. The first call may run setup, so it must come before any
 * fault that setup could repair, which would hide a bug.
 */
export async function acceptWeaknesses(lab: Lab): Promise<void> {
  const tags = (await lab.exec('h1', 'cat /var/lib/ganeti/ssconf_cluster_tags')).stdout.split('\n');
  if (ACCEPTED.some((tag) => !tags.includes(tag))) {
    // After a setup, a tag that is added by hand would be drift. Setup's own check may come too early to
    // pass.
    const bySetup = `gnt-ha setup --yes --set accept+=${WEAKNESSES.join()} | grep ^Done`;
    const script = `if [ -e ${LAST_APPLIED_SETUP_FILE} ]; then ${bySetup}; else gnt-cluster add-tags ${ACCEPTED.join(' ')}; fi`;
    await lab.exec(await masterOf(lab), script, { timeoutMs: 240_000 });
  }
}

/** Accepts the weaknesses of the lab's hardware, and waits until nothing else is found. */
export async function waitUntilReady(lab: Lab): Promise<void> {
  await acceptWeaknesses(lab);
  await lab.waitFor(
    'gnt-ha check finds no problem',
    async () => {
      const { results } = await runHaCheck(lab);
      const bad = results.filter(({ status }) => status !== 'ok');
      return bad.length === 0 || new NotYet(JSON.stringify(bad));
    },
    90_000,
    500,
  );
}

/** Waits until the check `id` has the wanted status, and returns the whole report. */
export async function waitForCheckStatus(
  lab: Lab,
  id: string,
  wanted: CheckStatus,
): ReturnType<typeof runHaCheck> {
  const ask = async () => {
    const report = await runHaCheck(lab);
    const found = report.results.find((result) => result.id === id);
    return found?.status === wanted ? report : new NotYet(JSON.stringify(found));
  };
  return await lab.waitFor(`${id}: ${wanted}`, ask, 90_000, 500);
}

/** Matches the output of `gnt-ha setup` when it has nothing to do. */
export const ALREADY_SET_UP_PATTERN = /Everything is set up/;

/** Ganeti's autorepair tag that allows failovers. Without it no instance is moved. */
export const FAILOVER_TAG = 'ganeti:watcher:autorepair:failover';

/** Waits until the instance runs on another host, where Ganeti has it. `sinceSeconds`: when `dead` died. */
export async function waitUntilMoved(
  lab: Lab,
  name: string,
  dead: string,
  sinceSeconds: number,
): Promise<void> {
  await lab.waitFor(
    `${name} on another host than ${dead}`,
    () => runsOn(lab, name).some((host) => host !== dead),
    120_000,
  );

  assert.deepEqual(runsOn(lab, name), [(await listInstances(lab)).get(name)?.host]);
  assert.deepEqual(listDoubleRuns(lab, sinceSeconds), [], 'instances that ran on two hosts at once');
}

/**
 * Kills the hosts, and asserts that the prediction of `gnt-ha check --fail` comes true and no other instance
 * moves.
 */
export async function killAsPredicted(lab: Lab, victims: readonly string[]): Promise<void> {
  const { prediction = assert.fail('no prediction') } = await runHaCheck(lab, '--fail', ...victims);
  const predicted = prediction.instances ?? assert.fail('the instances are not known');
  const before = await listInstances(lab);

  const sinceSeconds = Date.now() / 1_000;
  await Promise.all(victims.map((host) => lab.kill(host)));
  for (const host of victims) await waitForOffline(lab, host, sinceSeconds, 150_000);

  const master = await masterOf(lab);
  assert.equal(fullName(master), prediction.master);
  for (const { node, fencedBy, isMarkedOffline } of prediction.nodes) {
    await assertLastFencedBy(lab, master, node, fencedBy);
    assert.ok(isMarkedOffline, node);
  }

  const expected = new Map([...before].map(([name, { host }]) => [name, host]));
  for (const { instance, from, to } of predicted) {
    if (to === null) continue;
    await waitUntilMoved(lab, shortName(instance), shortName(from), sinceSeconds);
    expected.set(shortName(instance), shortName(to));
  }

  const after = await listInstances(lab);
  assert.deepEqual(new Map([...after].map(([name, { host }]) => [name, host])), expected);

  const left = [...after.values()].filter(({ host, admin }) => admin === 'up' && victims.includes(host));
  const named = predicted.filter(({ to }) => to === null).map(({ instance }) => shortName(instance));
  assert.deepEqual(left.map(({ name }) => name).sort(), named.sort(), 'the instances that stay down');
}

/** Asserts that one of the nodes in `fencedBy` carried out the last successful fencing of `node`. */
async function assertLastFencedBy(
  lab: Lab,
  master: string,
  node: string,
  fencedBy: readonly string[],
): Promise<void> {
  const { stdout } = await lab.exec(
    master,
    `stonith_admin --history ${shortName(node)} --verbose --output-as=xml`,
  );
  const fencings = [...stdout.matchAll(/status="success"[^>]* delegate="(\w+)" completed="([^"]+)"/g)]
    .map(([, delegate = '', completed = '']) => ({ delegate, completed }))
    .sort((a, b) => a.completed.localeCompare(b.completed));

  const delegate = fencings.at(-1)?.delegate ?? '';
  assert.ok(fencedBy.includes(fullName(delegate)), `${node} was fenced by ${delegate}: ${stdout}`);
}

/** Runs `gnt-ha status` on a host, and returns its validated JSON output. */
export async function readStatus(
  lab: Lab,
  host = 'h1',
  ...words: readonly string[]
): Promise<v.InferOutput<typeof STATUS_SHAPE>> {
  const { stdout } = await lab.exec(host, ['gnt-ha', 'status', '-o', 'json', ...words], {
    check: false,
    timeoutMs: 90_000,
  });
  return v.parse(STATUS_SHAPE, JSON.parse(stdout));
}
