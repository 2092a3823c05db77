// What `gnt-ha check` reads from recorded configurations of Pacemaker.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { readPacemakerSetup } from '../../../src/check/read-cib.ts';
import { queryMonitorOperationHistory } from '../../../src/pacemaker/cancelled-monitors.ts';
import { CIB_FILE } from '../../../src/pacemaker/cib.ts';
import { scopedMachine } from '../ganeti/on-machine.ts';
import { capture, printed } from '../pacemaker/fixtures.ts';

const machine = scopedMachine();

const METADATA = `<resource-agent><actions>
  <action name="start" timeout="300s"/><action name="stop" timeout="60s"/>
  <action name="monitor" timeout="30s" interval="20s"/><action name="notify" timeout="60s"/>
  <action name="meta-data" timeout="900s"/></actions></resource-agent>`;

describe("Pacemaker's configuration", () => {
  const env = { ...machine.env, run: async () => printed(METADATA) };

  it('as documented has all constraints, a monitored device, and enough time for each operation', async () => {
    machine.put(CIB_FILE, capture('cib/documented.xml'));
    const setup = await readPacemakerSetup(env, 1_000);
    assert.deepEqual(setup?.constraints, {
      colocation: true,
      order: 'optional',
      candidates: true,
      manualFailover: true,
    });
    assert.partialDeepStrictEqual(setup?.fencing.devices[0], {
      id: 'fence-h1',
      timeoutSeconds: 60,
    });
    assert.deepEqual(setup?.unmonitored, []);
    const [node, master] = setup?.agents ?? [];
    assert.partialDeepStrictEqual(node, {
      id: 'ganeti-node-clone',
      cloned: true,
      notify: true,
      monitored: true,
    });
    assert.deepEqual(node?.short.value, [{ operation: 'start', seconds: 60, neededSeconds: 300 }]);
    assert.deepEqual(master?.short.value, [], 'it gets no notifications, so it needs no time for them');
  });

  it('gives an operation without a timeout 20 s, as Pacemaker does', async () => {
    machine.put(CIB_FILE, capture('cib/documented.xml').replace(/<op name="stop"[^>]*>/g, ''));
    const setup = await readPacemakerSetup(env, 1_000);
    assert.deepEqual(setup?.agents[1]?.short.value, [{ operation: 'stop', seconds: 20, neededSeconds: 60 }]);
  });

  it('keeps the reason why the metadata of an agent could not be read', async () => {
    machine.put(CIB_FILE, capture('cib/documented.xml'));
    const failing = { ...env, run: async () => printed('', 1, 'No such file or directory') };

    const setup = await readPacemakerSetup(failing, 1_000);

    assert.deepEqual(setup?.agents[0]?.short, {
      kind: 'failed',
      message: 'crm_resource: exit code 1 (No such file or directory)',
    });
  });

  it('never tries a resource again without a failure-timeout of its own, or a default', async () => {
    const cib = capture('cib/documented.xml');
    machine.put(CIB_FILE, cib);
    assert.deepEqual((await readPacemakerSetup(env, 1_000))?.neverRetried.slice(0, 2), [
      'ganeti-node',
      'fence-h1',
    ]);
    const defaults = '<meta_attributes><nvpair name="failure-timeout" value="1h"/></meta_attributes>';
    machine.put(CIB_FILE, cib.replace('<resources>', `<rsc_defaults>${defaults}</rsc_defaults><resources>`));
    assert.deepEqual((await readPacemakerSetup(env, 1_000))?.neverRetried, []);
  });

  it('fences missing nodes at its start, unless startup-fencing is off', async () => {
    const cib = capture('cib/documented.xml');
    machine.put(CIB_FILE, cib);
    assert.equal((await readPacemakerSetup(env, 1_000))?.hasStartupFencing, true);
    machine.put(CIB_FILE, cib.replace('<nvpair ', '<nvpair name="startup-fencing" value="false"/><nvpair '));
    assert.equal((await readPacemakerSetup(env, 1_000))?.hasStartupFencing, false);
  });

  const CANCELLED = capture('cib/lost-monitors.xml').replaceAll('build_active_RAs', 'do_update_resource');

  const lostIn = async (xml: string) =>
    (await queryMonitorOperationHistory({ ...env, run: async () => printed(xml) }, 1_000))?.lost;

  it('has not lost a degraded monitor whose records were written again when a node joined', async () => {
    assert.deepEqual(await lostIn(capture('cib/lost-monitors.xml')), ['ganeti-node on h3']);
  });

  it('has lost a degraded monitor after maintenance mode, until the resource starts again', async () => {
    const history = CANCELLED;
    assert.deepEqual(await lostIn(history), ['ganeti-node on h1', 'ganeti-node on h3']);
    assert.deepEqual(await lostIn(history.replace('call-id="25"', 'call-id="30"')), ['ganeti-node on h3']);
    assert.deepEqual(await lostIn(history.replaceAll('node_last_0', 'node_monitor_20000')), []);
    assert.equal(await lostIn('garbage'), undefined);
  });

  it('lists lost monitors by name, whatever their order in the CIB', async () => {
    const history = CANCELLED.replaceAll('on_node="h1"', 'on_node="h4"');
    assert.deepEqual(await lostIn(history), ['ganeti-node on h3', 'ganeti-node on h4']);
  });

  it('is undefined without a configuration', async () => {
    machine.put(CIB_FILE, 'garbage');
    assert.equal(await readPacemakerSetup(env, 1_000), undefined);
  });
});
