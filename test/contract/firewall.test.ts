// Tests the traffic block for a fenced node, with the real nftables and a real kernel.

import assert from 'node:assert/strict';
import { realpathSync } from 'node:fs';
import { relative } from 'node:path';
import { before, describe, it } from 'node:test';
import { runInLayer } from '../lab/layer/in-layer.ts';
import { projectDir } from '../lab/paths.ts';
import type { Observation } from './firewall/run.ts';
import { needsRoot } from './needs-root.ts';

const BLOCKED = ['10.9.9.2'];

/** Uses a real kernel and the real nft. A network namespace behind a virtual cable stands for the dead node. */
describe('the traffic block for a fenced node', { skip: needsRoot }, () => {
  let seen: Record<string, Observation>;
  before(async () => {
    const node = `/project/${relative(projectDir, realpathSync(process.execPath))}`;
    const { stdout } = await runInLayer([node, '/project/test/contract/firewall/run.ts'], {
      agents: false,
      timeoutMs: 60_000,
    });
    seen = JSON.parse(stdout) as Record<string, Observation>;
  });

  it('rejects connections to its ssh and Ganeti ports at once, instead of a timeout', () => {
    assert.equal(seen.unblocked?.connect, 'no answer');
    assert.deepEqual(seen.ssh, { connect: 'ECONNREFUSED', blocked: BLOCKED });
    assert.deepEqual(seen.noded, { connect: 'ECONNREFUSED', blocked: BLOCKED });
  });

  it('makes the master IP unreachable at once, until this host has it', () => {
    assert.equal(seen.masterIpUnblocked?.connect, 'no answer');
    assert.equal(seen.masterIp?.connect, 'EHOSTUNREACH');
    // This host now has the address itself, and nothing listens there.
    assert.equal(seen.masterIpHere?.connect, 'ECONNREFUSED');
  });

  it('does not affect other ports', () => assert.equal(seen.otherPort?.connect, 'no answer'));

  it('lasts while Ganeti connects to the node, and ends five seconds after the last attempt', () => {
    assert.deepEqual(seen.afterThreeSeconds, { connect: 'ECONNREFUSED', blocked: BLOCKED });
    assert.deepEqual(seen.unused?.blocked, []);
  });

  it('ends with the first packet that the node sends', () => {
    assert.deepEqual(seen.unresponsiveAgain, { connect: 'ECONNREFUSED', blocked: BLOCKED });
    assert.deepEqual(seen.alive?.blocked, []);
  });
});
