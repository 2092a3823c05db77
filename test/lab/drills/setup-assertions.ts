// What a cluster promises after its setup: `gnt-ha check` finds nothing, and instances survive their node.

import assert from 'node:assert/strict';
import * as v from 'valibot';
import { ACCEPT_PREFIX, type CheckStatus } from '../../../src/check/rules/finding.ts';
import { SETUP_RECORD } from '../../../src/env/paths.ts';
import { HEALTH_STATES } from '../../../src/health/rules/health.ts';
import { CHECK_SHAPE, STATUS_SHAPE } from '../../src/cli/json-shapes.ts';
import { instances, masterOf } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { fullName, shortName } from '../network.ts';
import { ranTwice, runsOn } from '../running.ts';
import { waitForOffline } from '../timeline.ts';

export async function check(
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

/** The lab has one network, and most labs have no mail server. The snippets make no fencing levels. */
const WEAKNESSES = ['single-link', 'bmc-only', 'no-notifications', 'no-fencing-wait'];

const ACCEPTED = WEAKNESSES.map((weakness) => ACCEPT_PREFIX + weakness);

/** The first call may run setup. Make it before a fault, if setup could repair that fault and so hide a bug. */
export async function acceptWeaknesses(lab: Lab): Promise<void> {
  const tags = (await lab.exec('h1', 'cat /var/lib/ganeti/ssconf_cluster_tags')).stdout.split('\n');
  if (ACCEPTED.some((tag) => !tags.includes(tag))) {
    // After a setup, a tag that is added by hand would be drift. Setup's own check may come too early to pass.
    const bySetup = `gnt-ha setup --yes --set accept+=${WEAKNESSES.join()} | grep ^Done`;
    const script = `if [ -e ${SETUP_RECORD} ]; then ${bySetup}; else gnt-cluster add-tags ${ACCEPTED.join(' ')}; fi`;
    await lab.exec(await masterOf(lab), script, { timeoutMs: 240_000 });
  }
}

/** Accepts the weaknesses of the lab's hardware, and waits until nothing else is found. */
export async function waitUntilReady(lab: Lab): Promise<void> {
  await acceptWeaknesses(lab);
  await lab.waitFor(
    'gnt-ha check finds no problem',
    async () => {
      const { results } = await check(lab);
      const bad = results.filter(({ status }) => status !== 'ok');
      return bad.length === 0 || new NotYet(JSON.stringify(bad));
    },
    90_000,
    500,
  );
}

/** Waits until the question has this answer, because Pacemaker and Ganeti need a moment. Returns the whole check. */
export async function waitForLine(lab: Lab, id: string, wanted: CheckStatus): ReturnType<typeof check> {
  const ask = async () => {
    const report = await check(lab);
    const found = report.results.find((result) => result.id === id);
    return found?.status === wanted ? report : new NotYet(JSON.stringify(found));
  };
  return await lab.waitFor(`${id}: ${wanted}`, ask, 90_000, 500);
}

/** What `gnt-ha setup` says if it has nothing to do. */
export const IS_SET_UP = /Everything is set up/;

/** Ganeti's own tag. Without it no instance is moved. */
export const MAY_FAIL_OVER = 'ganeti:watcher:autorepair:failover';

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
  assert.deepEqual(runsOn(lab, name), [(await instances(lab)).get(name)?.host]);
  assert.deepEqual(ranTwice(lab, sinceSeconds), [], 'instances that ran on two hosts at once');
}

/** Kills the hosts. Then everything must happen that `gnt-ha check --fail` has said, and no other instance may move. */
export async function killAsPredicted(lab: Lab, victims: readonly string[]): Promise<void> {
  const { prediction = assert.fail('no prediction') } = await check(lab, '--fail', ...victims);
  const predicted = prediction.instances ?? assert.fail('the instances are not known');
  const before = await instances(lab);
  const sinceSeconds = Date.now() / 1_000;
  await Promise.all(victims.map((host) => lab.kill(host)));
  for (const host of victims) await waitForOffline(lab, host, sinceSeconds, 150_000);
  const master = await masterOf(lab);
  assert.equal(fullName(master), prediction.master);
  for (const { node, fencedBy, isMarkedOffline } of prediction.nodes) {
    const { stdout } = await lab.exec(
      master,
      `stonith_admin --history ${shortName(node)} --verbose --output-as=xml`,
    );
    const events = [...stdout.matchAll(/status="success"[^>]* delegate="(\w+)" completed="([^"]+)"/g)];
    const [, delegate = ''] =
      events.toSorted(([, , first = ''], [, , second = '']) => first.localeCompare(second)).at(-1) ?? [];
    assert.ok(fencedBy.includes(fullName(delegate)), `${node} was fenced by ${delegate}: ${stdout}`);
    assert.ok(isMarkedOffline, node);
  }
  const expected = new Map([...before].map(([name, { host }]) => [name, host]));
  for (const { instance, from, to } of predicted) {
    if (to === null) continue;
    await waitUntilMoved(lab, shortName(instance), shortName(from), sinceSeconds);
    expected.set(shortName(instance), shortName(to));
  }
  const after = await instances(lab);
  assert.deepEqual(new Map([...after].map(([name, { host }]) => [name, host])), expected);
  const left = [...after.values()].filter(({ host, admin }) => admin === 'up' && victims.includes(host));
  const named = predicted.flatMap(({ instance, to }) => (to === null ? [shortName(instance)] : []));
  assert.deepEqual(left.map(({ name }) => name).sort(), named.sort(), 'the instances that stay down');
}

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
