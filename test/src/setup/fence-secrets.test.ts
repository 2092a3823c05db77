// The secret options of fence devices: where they are stored, and that no plan and no CIB shows them.

import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { describe, it, type TestContext } from 'node:test';
import { CIB_SECRETS_DIR } from '../../../src/env/paths.ts';
import { parseXml, type XmlElement } from '../../../src/pacemaker/xml.ts';
import { buildFenceDevicesXml } from '../../../src/setup/cib.ts';
import {
  compareFenceDeviceWithCib,
  planFenceDeviceResources,
} from '../../../src/setup/rules/fence-devices.ts';
import { planFenceSecrets } from '../../../src/setup/rules/fence-secrets.ts';
import { describeSetupStep } from '../../../src/setup/rules/plan.ts';
import { FIRST_LINE, Site } from './sites.ts';

const SECRET = `S3"<&CRET'$x\\`;

const FILE = `${CIB_SECRETS_DIR}/fence-h2/api_token`;

const WITH_OPTIONS = `${FIRST_LINE} --set fencing.devices.0.options-file=/root/options`;

/** Runs the steps for the secrets. Returns the plan, and Pacemaker's configuration afterwards. */
async function setUp(site: Site, line: string, present?: XmlElement) {
  const settings = await site.setUp(line);
  const facts = await site.observe();
  const planned = planFenceDeviceResources(settings, facts, present);
  if (planned.kind === 'failed') assert.fail(planned.message);

  const devices = settings.entries.mode === 'observe' ? [] : planned.devices;
  const remote = facts.nodes.filter(({ report }) => site.remote.includes(report?.hostname ?? ''));
  const plan = planFenceSecrets({
    facts,
    present,
    remote,
    settings,
    devices,
    areDevicesComplete: true,
    nowMs: 1,
  });
  const steps = [...plan.first, ...plan.last];
  for (const step of steps) site.carryOut(step);

  const xml = buildFenceDevicesXml(devices);
  return { ...plan, steps, devices, xml, cib: await parseXml(xml) };
}

function makeSite(t: TestContext): Site {
  const site = new Site(t);
  site.report = { isRunning: true };
  site.write('h1', '/root/options', `api_token = ${SECRET}\r\npcmk_delay_max=5\r\n`);
  return site;
}

describe('a secret option', () => {
  it('is only in the files that the fencer reads, and a second run changes nothing', async (t) => {
    const site = makeSite(t);
    const { steps, xml, cib, devices } = await setUp(site, WITH_OPTIONS);
    assert.match(xml, /name="pcmk_delay_max" value="5"/);
    assert.match(xml, /name="api_token" value="lrm:\/\/"/);
    assert.doesNotMatch(xml + steps.map(describeSetupStep).join(), /CRET/);

    assert.deepEqual(
      [site.read('h3', FILE), site.modeOf('h3', FILE), site.read('h3', `${FILE}.sign`)],
      [`${SECRET}\n`, 0o600, `${createHash('md5').update(SECRET).digest('hex')}\n`],
    );
    assert.deepEqual((await setUp(site, '', cib)).steps, []);
    assert.ok(devices.every((device) => !compareFenceDeviceWithCib(device, cib, ['api_token']).isChanged));
  });

  it('makes the fencer read it again when it changes', async (t) => {
    const site = makeSite(t);
    const { cib } = await setUp(site, WITH_OPTIONS);
    site.write('h1', '/root/options', 'api_token=new\n');
    assert.match((await setUp(site, '', cib)).first.at(-1)?.text ?? '', /read the secret options again/);
    assert.equal(site.read('h3', FILE), 'new\n');
  });

  it('reaches a node that was offline, also if the file no longer lists the device', async (t) => {
    const site = makeSite(t);
    site.down = ['h3'];
    const { cib } = await setUp(site, WITH_OPTIONS);
    site.down = [];
    await setUp(site, '--set fencing.devices.0=', cib);
    assert.equal(site.read('h3', FILE), `${SECRET}\n`);
  });

  it('leaves a node that becomes a remote node', async (t) => {
    const site = makeSite(t);
    const { cib } = await setUp(site, WITH_OPTIONS);
    site.remote = ['h3'];
    await setUp(site, '', cib);
    assert.deepEqual([site.read('h3', FILE), site.read('h3', `${FILE}.sign`)], [undefined, undefined]);
  });

  it('goes with its file, while one that a person has stored with cibsecret stays', async (t) => {
    const site = makeSite(t);
    const { cib } = await setUp(site, WITH_OPTIONS);
    site.write('h2', `${FILE}2`, 'by hand');
    await setUp(site, '--set fencing.devices.0.options-file=', cib);
    assert.deepEqual([site.read('h2', FILE), site.read('h2', `${FILE}2`)], [undefined, 'by hand']);
  });
});

describe('a secret that version 0.2.0 has left in the CIB is replaced', () => {
  for (const [title, line, down, hiddenCount] of [
    ['with the devices', '', [], 0],
    ['in the device of an offline node', '', ['h3'], 1],
    ['in observe mode', '--mode observe', [], 3],
  ] as const) {
    it(title, async (t) => {
      const site = makeSite(t);
      const old = await parseXml((await setUp(site, WITH_OPTIONS)).xml.replaceAll('lrm://', 'plain'));
      site.down = down;

      const { devices, last, exposed } = await setUp(site, line, old);
      assert.deepEqual(exposed, ['api_token']);
      assert.ok(devices.every((device) => compareFenceDeviceWithCib(device, old, []).isChanged));
      assert.equal(last.filter((step) => 'xml' in step && step.xml.includes('"lrm://"')).length, hiddenCount);
      assert.equal(site.read('h2', FILE), `${SECRET}\n`);
    });
  }
});
