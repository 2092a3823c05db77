// A package upgrade must not disturb a monitor that is running. dpkg renames the new binary over the old one.

import assert from 'node:assert/strict';
import { copyFileSync, existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { buildRoot, ROOT } from '../../packaging/binary/build.ts';
import { BINARY } from '../../packaging/binary/programs.ts';
import { startProgram } from '../programs/agent-run.ts';
import { until } from '../programs/wait-until.ts';
import { onMaster } from '../programs/watching-master.ts';

onMaster('a running monitor succeeds although an upgrade replaces its binary', {}, async (world, luxid) => {
  await buildRoot();
  world.pacemaker({});
  world.behave('crm_mon', 'prints-answer-late');
  const agent = join(world.root, 'ganeti-node');
  copyFileSync(join(ROOT, BINARY), agent);
  // If the running monitor read from the new file, it would get only garbage. The file is written first, because
  // on a busy machine that takes longer than the monitor waits for crm_mon.
  writeFileSync(`${agent}.dpkg-new`, Buffer.alloc(readFileSync(agent).length, 'x'));
  const asked = world.calls('crm_mon').length;
  const { output, ended } = startProgram([agent, 'monitor'], {
    GANETI_HA_ROOT: world.root,
    OCF_ROOT: '/usr/lib/ocf',
    OCF_RESOURCE_INSTANCE: 'ganeti-node',
    OCF_RESKEY_CRM_meta_on_node: 'h1',
    OCF_RESKEY_CRM_meta_interval: '20000',
    OCF_RESKEY_CRM_meta_timeout: '60000',
  });
  await until(() => world.calls('crm_mon').length > asked, 'the monitor waits for crm_mon', 20_000);
  renameSync(`${agent}.dpkg-new`, agent);
  world.put('/answers/go-on', '');
  assert.equal(await ended, 0, output.stderr);
  assert.deepEqual(luxid.jobs, []);
  assert.ok(existsSync(`${world.root}/run/ganeti-ha/node.started`), 'the role is still started');
});

test('the maintainer scripts stop no agent and no daemon, and delete state only on purge', () => {
  const deb = join(import.meta.dirname, '../../packaging/deb');
  for (const script of ['postinst', 'postrm']) {
    const lines = readFileSync(join(deb, script), 'utf8')
      .split('\n')
      .filter((line) => !line.trim().startsWith('#'));
    assert.doesNotMatch(
      lines.join('\n').replaceAll(/systemctl (daemon-reload|start --no-block ganeti-shutdown\.service)/g, ''),
      /\b(pcs|crm|systemctl|service|invoke-rc\.d|kill|pkill|daemon-util)\b/,
    );
  }
  assert.match(readFileSync(join(deb, 'postrm'), 'utf8'), /"\$1" = purge[^\n]*\n\s*rm -rf/);
  assert.match(readFileSync(join(deb, 'prerm'), 'utf8'), /^set -e\n\n\[ "\$1" = remove \] \|\| exit 0$/m);
});
