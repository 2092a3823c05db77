// For which hosts setup tells Pacemaker their name in Ganeti.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { parseXml } from '../../../../src/pacemaker/xml.ts';
import { planNodeNameAttributes } from '../../../../src/setup/rules/names.ts';
import { describeSetupStep } from '../../../../src/setup/rules/plan.ts';
import { facts } from './hosts.ts';

const CLUSTER = facts({ h1: {}, h2: { hostname: 'blade7' } });

/** `nodes`: Pacemaker's entries. Undefined: there is no cluster yet. */
async function listCommands(nodes?: string): Promise<readonly string[]> {
  const present =
    nodes && (await parseXml(`<configuration><nodes><node uname="h1"/>${nodes}</nodes></configuration>`));
  const steps = planNodeNameAttributes(CLUSTER, CLUSTER.nodes, present || undefined);
  return steps.flatMap((step) => ('program' in step ? describeSetupStep(step).replaceAll("'", '') : []));
}

it('a host whose name is not that of its Ganeti node gets the attribute, and no other host', async () => {
  const command = 'crm_attribute --node=blade7 --name=ganeti-name --update=h2.lab.test';
  assert.deepEqual(await listCommands(), [command]);
  assert.deepEqual(await listCommands('<node uname="blade7"/>'), [command]);
});

it('nothing is set if Pacemaker has the attribute, or knows the host by its name in Ganeti', async () => {
  const pair = '<instance_attributes><nvpair name="ganeti-name" value="h2.lab.test"/></instance_attributes>';
  assert.deepEqual(await listCommands(`<node uname="blade7">${pair}</node>`), []);
  assert.deepEqual(await listCommands('<node uname="h2"/>'), []);
});
