// The properties that Pacemaker 3.0.2 has renamed from stonith-* to fencing-*.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { readFencingSetup } from '../../../../src/fencing/devices.ts';
import { readClusterProperties, readWatchdogSeconds } from '../../../../src/pacemaker/cluster-properties.ts';
import { parseXml } from '../../../../src/pacemaker/xml.ts';
import { buildAgentResourcesXml, buildFenceDevicesXml, usesFenceDevices } from '../../../../src/setup/cib.ts';
import { planObserveOrArmedModeSwitch } from '../../../../src/setup/rules/mode.ts';
import { describeSetupStep } from '../../../../src/setup/rules/plan.ts';
import {
  addNewPropertyNamesToSteps,
  addNewPropertyNamesToXml,
} from '../../../../src/setup/rules/renamed-properties.ts';
import { facts } from './hosts.ts';

function configured(properties: Readonly<Record<string, string>>) {
  const pairs = Object.entries(properties).map(
    ([name, value]) => `<nvpair id="site-${name}" name="${name}" value="${value}"/>`,
  );
  return parseXml(`<configuration>
    <crm_config><cluster_property_set id="cib-bootstrap-options">${pairs.join('')}</cluster_property_set></crm_config>
    <resources><primitive id="bmc" class="stonith" type="fence_ipmilan"/></resources>
  </configuration>`);
}

describe('a property with both names', () => {
  for (const [version, expected] of [
    ['2.1.5-a3f44794f94', 'old'],
    ['3.0.1-1.el10-2d0a5c3', 'old'],
    ['3.0.2-c75e25851c', 'new'],
    ['3.1.0', 'new'],
    ['4.0.0', 'new'],
    ['', 'new'],
  ] as const) {
    it(`has the value of its ${expected} name with Pacemaker ${version || 'of an unknown version'}`, async () => {
      const both = { 'dc-version': version, 'stonith-action': 'old', 'fencing-action': 'new' };
      assert.equal(readClusterProperties(await configured(both))['stonith-action'], expected);
    });
  }

  it('is read under its new name by setup and by the check', async () => {
    const present = await configured({
      'stonith-enabled': 'true',
      'fencing-enabled': 'false',
      'fencing-action': 'reboot',
      'fencing-timeout': '7s',
      'fencing-watchdog-timeout': '30s',
    });
    assert.equal(usesFenceDevices(present), false);
    assert.equal(readFencingSetup(present).devices[0]?.timeoutSeconds, 7);
    assert.equal(readWatchdogSeconds(present), 30);
    assert.doesNotMatch(buildAgentResourcesXml(present).xml, /stonith-action/);
  });
});

describe('setup', () => {
  const OLD = facts({ h1: {}, h2: {} });
  const NEW = facts({ h1: {}, h2: { hasNewPropertyNames: true } });

  it('switches the fencing off under both names, and changes the property that the site has set', async () => {
    const present = await configured({ 'fencing-enabled': 'true' });
    assert.deepEqual(addNewPropertyNamesToXml(NEW, buildFenceDevicesXml([]), present).match(/<nvpair .*/g), [
      '<nvpair id="cib-bootstrap-options-stonith-enabled" name="stonith-enabled" value="false"/>',
      '<nvpair id="site-fencing-enabled" name="fencing-enabled" value="false"/>',
    ]);
  });

  const arming = planObserveOrArmedModeSwitch({ ...NEW, tags: ['ocf:observe-only'] }, { mode: 'armed' }).last;

  it('switches the fencing on under both names before it ends observe-only', () => {
    assert.deepEqual(addNewPropertyNamesToSteps(NEW, arming).slice(0, 3).map(describeSetupStep), [
      'crm_attribute --name stonith-enabled --update true',
      'crm_attribute --name fencing-enabled --update true',
      'gnt-cluster remove-tags ocf:observe-only',
    ]);
  });

  it('gives an older Pacemaker no new name', () => {
    assert.deepEqual(addNewPropertyNamesToSteps(OLD, arming), arming);
    assert.doesNotMatch(addNewPropertyNamesToXml(OLD, buildFenceDevicesXml([]), undefined), /fencing-/);
  });
});
