// Tests to which nodes the master role can move, on recorded output of crm_mon.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  describeSuccessorObstacles,
  findMasterSuccessors,
} from '../../../../src/cluster/rules/successors.ts';
import type { PacemakerNode } from '../../../../src/pacemaker/crm-mon.ts';
import { formatRemedy } from '../../../../src/problems/remedy.ts';
import { capture, placementIn, recordedState } from '../../pacemaker/fixtures.ts';
import { joinAnswer, stateOf } from './small-snapshot.ts';

const BANNED = capture('crm_mon/banned.xml');
const HEALTHY = BANNED.replace(/<ban .*\/>/, '');

/** Returns where the role of h1 could move. `placement` is the output of crm_mon, `h3` changes the state of h3. */
async function targets(
  placement: string,
  h3: Partial<PacemakerNode> = {},
  masterCandidates = ['h1', 'h2', 'h3'],
) {
  const found = await placementIn(placement);
  const state = await recordedState('standby');
  const nodes = state.nodes.map((node) =>
    node.name === 'h3' ? { ...node, standby: false, ...h3 } : { ...node, attributes: {} },
  );
  const nodeList = ['h1', 'h2', 'h3'];
  const answer = { kind: 'ok', value: { ...state, nodes } } as const;
  const view = joinAnswer(
    answer,
    nodeList.map((node) => stateOf(node, 'member online')),
  );
  const ssconf = { nodeList, masterNode: 'h1', masterCandidates, offlineNodes: [] as string[] };
  const successors = findMasterSuccessors(ssconf, view, found);
  if (successors === undefined) return undefined;
  const { able, unable, remedy } = successors;
  const why = able.length > 0 && unable.length === 0 ? '' : ` (${describeSuccessorObstacles(successors)})`;
  return [`${able.join(', ') || 'no node'}${why}`, remedy && formatRemedy(remedy)];
}

describe('the nodes to which the master role can move', () => {
  it('exclude a node that a constraint bans', async () => {
    assert.deepEqual(await targets(BANNED), ['h3 (h2 banned by cli-ban-ganeti-master-on-h2)', null]);
  });

  it("exclude a node that ganeti-ha's own rule bans, without naming that rule", async () => {
    const byRule = BANNED.replaceAll('cli-ban-ganeti-master-on-h2', 'location-ganeti-master-rule');
    assert.deepEqual(await targets(byRule), ['h3 (h2 kept from the role by its node agent)', null]);
  });

  const NOBODY: readonly [string, Partial<PacemakerNode>, string[], string][] = [
    ['is down', { online: false }, ['h1', 'h2', 'h3'], 'h3 down'],
    ['is in standby', { standby: true }, ['h1', 'h2', 'h3'], 'h3 in standby'],
    ['is not a master candidate', {}, ['h1', 'h2'], 'h3 no master candidate'],
  ];
  for (const [title, h3, candidates, why] of NOBODY) {
    it(`are none if one is banned and the other ${title}`, async () => {
      assert.deepEqual(await targets(BANNED, h3, candidates), [
        `no node (h2 banned by cli-ban-ganeti-master-on-h2; ${why})`,
        'Run: gnt-ha resume',
      ]);
    });
  }

  it('exclude a node where the role failed too often, and the remedy is a cleanup', async () => {
    const failed = HEALTHY.replace(
      /<resource_history .*\/>/,
      '<resource_history id="ganeti-master" migration-threshold="3" fail-count="3"/>',
    );
    assert.deepEqual(await targets(failed, { online: false }), [
      'no node (h2 failed there 3 times; h3 down)',
      'Run: gnt-ha resume',
    ]);
    const never = failed.replace('threshold="3"', 'threshold="0"');
    assert.deepEqual(await targets(never), ['h2, h3', null], 'a threshold of 0 moves nothing away');
  });

  it('are none while the role is disabled', async () => {
    const disabled = HEALTHY.replace(
      'ocf:ganeti:ganeti-master"',
      'ocf:ganeti:ganeti-master" target_role="Stopped"',
    );
    assert.deepEqual(await targets(disabled), ['no node (the role is disabled)', 'Run: gnt-ha resume']);
  });

  it('are none while the node of the role is in maintenance mode, and the remedy ends that mode', async () => {
    const unmanaged = HEALTHY.replace(
      /(ganeti-master".* managed=)"true"(.*\s*<node name=)"h1"/,
      '$1"false"$2"h3"',
    );
    assert.deepEqual(await targets(unmanaged, { maintenance: true }), [
      "no node (h3 is in Pacemaker's maintenance mode)",
      'Run: gnt-ha resume',
    ]);
    assert.equal((await targets(unmanaged))?.[1], 'Run: gnt-ha resume');
  });

  it('are unknown if Pacemaker does not manage the role or does not answer', async () => {
    assert.equal(await targets(HEALTHY.replaceAll('ganeti-master', 'other')), undefined);
    assert.equal(await targets(''), undefined);
  });
});
