// How a node seals an inactive copy, and when its seals end.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { readLocalDrbdState } from '../../../src/drbd/local-state.ts';
import { equalizeCopies } from '../../../src/drbd/seal.ts';
import { commitCibProperties } from '../../../src/drbd/store.ts';
import { syncNewerDataRecordsToCib } from '../../../src/drbd/sync.ts';
import type { Env } from '../../../src/env/env.ts';
import { DRBD_HELPER_PATH } from '../../../src/env/paths.ts';
import { DATA } from '../ganeti/machine.ts';
import { VOLUME } from './devices.ts';
import { DrbdHost, HANDLER, KERNEL_HELPER, OWN, recordOf } from './host.ts';

const SHARED = '0A5C7E19B3D2F846';

const SEAL = `drbd-stopped-${VOLUME}`;

/** A node that was primary when its peer was deactivated, and has stored a record. */
class StoppedHost extends DrbdHost {
  fields = `E1F04B6A92C7D350:${SHARED}:0:0:1:1:0:0:0:1:0`.split(':');
  changedBlocks = 0;
  isMetadataWritable = true;

  constructor() {
    super('primary', { ...HANDLER, [OWN]: recordOf('a'), [SEAL]: `sealed ${VOLUME} 7` });
    this.setState();
    this.disk.put(KERNEL_HELPER, DRBD_HELPER_PATH);
  }

  observeOnly(): void {
    this.disk.put(`${DATA}/ssconf_cluster_tags`, 'ocf:observe-only\n');
  }

  equalize(shouldSeal = true): Promise<boolean> {
    const run: Env['run'] = async (command) => {
      if (command.program !== 'drbdmeta') return await this.env.run(command);
      return {
        kind: 'exited',
        code: 0,
        stdout: this.runDrbdmeta(command.args.slice(5)),
        stderr: '',
        durationMs: 1,
      };
    };
    const copies = [{ minor: 0, metaVolume: 'xenvg/meta', volume: VOLUME }];
    return equalizeCopies(
      { ...this.env, run },
      { kind: 'equalize-copies', node: 'a', copies, uuids: { [VOLUME]: SHARED }, shouldSeal },
    );
  }

  private runDrbdmeta([command, given = '']: readonly string[]): string {
    if (command === 'dump-md') return `la-size-sect 8;\nbm {\n0x000000000000000${this.changedBlocks};\n}\n`;

    if (this.isMetadataWritable) {
      this.fields = this.fields.map((old, index) => given.split(':')[index] || old);
    }
    return this.fields.map((field, index) => field.padStart(index < 4 ? 16 : 1, '0')).join(':');
  }
}

describe('a copy that equals its peer', () => {
  it('gets the shared UUID and the seal, and loses its record', async () => {
    const host = new StoppedHost();
    assert.equal(await host.equalize(), true);
    assert.equal(host.fields.join(':'), '0A5C7E19B3D2F847:0:0:0:1:1:0:0:0:0:0');
    assert.deepEqual(readLocalDrbdState(host.env).sealed, { 0: VOLUME });
    assert.equal(host.properties.has(OWN), false);
  });

  it('binds its node to nothing if the master has no quorum', async () => {
    const host = new StoppedHost();
    assert.equal(await host.equalize(false), true);
    assert.deepEqual([host.fields[0], readLocalDrbdState(host.env).sealed, host.changes], [SHARED, {}, []]);
  });

  it('loses its record in observe mode, without a promise', async () => {
    const host = new StoppedHost();
    host.observeOnly();
    assert.equal(await host.equalize(false), true);
    assert.deepEqual([readLocalDrbdState(host.env).sealed, host.properties.has(OWN)], [{}, false]);
  });

  const cases: Record<string, (host: StoppedHost) => unknown> = {
    'it has been written since the comparison': (host) => Object.assign(host, { changedBlocks: 1 }),
    'it has another generation by now': (host) => host.fields.splice(1, 1, '7777777777777776'),
    'a seal is requested in observe mode': (host) => host.observeOnly(),
    'it is active again': (host) => host.setState('waiting'),
    'Ganeti is about to attach it': (host) => host.disk.put('/proc/drbd', ' 0: cs:Unconfigured\n'),
    'its metadata cannot be changed': (host) => Object.assign(host, { isMetadataWritable: false }),
    'the kernel would not call our handler': (host) => host.disk.put(KERNEL_HELPER, '/bin/true'),
  };
  for (const [title, change] of Object.entries(cases)) {
    it(`keeps its UUID and its record if ${title}`, async () => {
      const host = new StoppedHost();
      change(host);
      assert.equal(await host.equalize(), false);
      assert.deepEqual([host.fields[0], host.properties.has(OWN)], ['E1F04B6A92C7D350', true]);
    });
  }
});

describe('the seals in the CIB', () => {
  it('are deleted when the handler is disabled', async () => {
    const host = new StoppedHost();
    await syncNewerDataRecordsToCib(host.env, 'all');
    assert.equal(host.properties.has(SEAL), true);

    host.properties.delete('drbd-handler');
    await syncNewerDataRecordsToCib(host.env, 'all');
    assert.equal(host.properties.has(SEAL), false);
  });

  it('bind a node in observe mode until their withdrawal is committed', async () => {
    const host = new StoppedHost();
    await host.equalize();
    host.observeOnly();
    host.failing = /--xml-text/;
    await syncNewerDataRecordsToCib(host.env, 'all');
    assert.deepEqual(readLocalDrbdState(host.env).sealed, { 0: VOLUME });

    host.failing = undefined;
    await syncNewerDataRecordsToCib(host.env, 'all');
    assert.deepEqual(readLocalDrbdState(host.env).sealed, {});
    assert.equal(host.properties.get(SEAL), `unsealed ${VOLUME} none`);
  });

  it('are deleted by a node that commits after booting alone', async () => {
    const host = new StoppedHost();
    host.nodes = { a: {}, b: { online: false } };
    await commitCibProperties(host.env, [[`ganeti-ha-${OWN}`, recordOf('a')]]);
    assert.equal(host.properties.has(SEAL), false);
  });
});
