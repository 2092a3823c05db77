// Tests that the schemas, pcs and crmsh accept the metadata of the installed fence_ganeti.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { FENCE_PARAMETERS, formatFenceMetadata } from '../../src/fencing/parameters.ts';
import { runInLayer } from '../lab/layer/in-layer.ts';
import { needsRoot } from './needs-root.ts';

/** pcs does not show what Pacemaker sets itself, and what is only for the command line. */
const HIDDEN = ['action', 'port', 'help', 'version'];

describe('the metadata of the installed fence_ganeti', { skip: needsRoot }, () => {
  it('is the same for every user, because Pacemaker asks as hacluster', async () => {
    const asked = { agents: true, user: 'nobody', input: 'action=metadata\n' };
    assert.equal(
      (await runInLayer(['env', '-i', '/usr/sbin/fence_ganeti'], asked)).stdout,
      formatFenceMetadata(),
    );
  });

  it('is accepted by the schemas of the fence agents and of pcs', async () => {
    for (const schema of ['/usr/share/cluster/relaxng/metadata.rng', '/usr/share/pcs/data/ocf-1.0.rng']) {
      await runInLayer(['xmllint', '--noout', '--nonet', '--relaxng', schema, '-'], {
        input: formatFenceMetadata(),
      });
    }
  });

  it('is described by pcs, with every parameter that an administrator can set', async () => {
    const { stdout } = await runInLayer(['pcs', 'stonith', 'describe', 'fence_ganeti'], { agents: true });
    for (const { name } of FENCE_PARAMETERS.filter((parameter) => !HIDDEN.includes(parameter.name))) {
      assert.match(stdout, new RegExp(`^  ${name}\\b`, 'm'));
    }
  });

  it('is described by crmsh', async () => {
    const { stdout } = await runInLayer(['crm', 'ra', 'info', 'stonith:fence_ganeti'], { agents: true });
    assert.match(stdout, /^power_timeout \(second, \[40\]\)/m);
  });
});
