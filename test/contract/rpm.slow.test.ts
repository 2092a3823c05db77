// Tests the rpm with rpmlint, and its installation, upgrade and removal.

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { prepareRpm } from '../../packaging/rpm/package.ts';
import { runInLayer } from '../lab/layer/in-layer.ts';
import { needsRoot } from './needs-root.ts';

describe('the rpm', { skip: needsRoot }, () => {
  const folder = mkdtempSync(join(tmpdir(), 'rpm-test-'));
  const run = async (argv: readonly string[]): Promise<string> => {
    const { code, stdout, stderr } = await runInLayer(argv, {
      agents: false,
      tools: ['rpm', 'rpmlint'],
      cwd: '/mnt/rpm',
      timeoutMs: 300_000,
      check: false,
      binds: [{ source: folder, target: '/mnt/rpm', readOnly: false }],
    });
    assert.equal(code, 0, stdout + stderr);
    return stdout;
  };
  before(async () => {
    await run(await prepareRpm(folder));
  });
  after(() => rmSync(folder, { recursive: true }));

  it('causes no errors and no warnings in rpmlint', async () => {
    const report = await run(['sh', '-c', 'rpmlint -c /project/packaging/rpm/rpmlint.toml RPMS/*/*.rpm']);
    assert.match(report, /1 packages .* 0 errors, 0 warnings/);
  });

  // The root is a temporary Debian. rpm does not know its packages, so the dependencies are not checked.
  it('is installed by rpm and works; an upgrade keeps the run state, and a removal cleans up', async () => {
    const script = `
      rpm --install --nodeps RPMS/*/*.rpm
      rpm --verify --nodeps ganeti-ha
      cmp /usr/lib/ganeti-ha/ganeti-ha stage/usr/lib/ganeti-ha/ganeti-ha
      gnt-ha --version
      /usr/lib/ocf/resource.d/ganeti/ganeti-node meta-data >/dev/null
      /etc/ganeti/hooks/node-modify-pre.d/ganeti-ha
      touch /run/ganeti-ha/no-voting.sh
      rpm --reinstall --nodeps RPMS/*/*.rpm
      test -e /run/ganeti-ha/no-voting.sh
      rpm --erase ganeti-ha
      test ! -e /run/ganeti-ha/no-voting.sh
      find /etc /usr -xdev -name '*ganeti-ha*' ! -name 'ganeti-haskell*'`;
    assert.match(await run(['sh', '-exc', script]), /^ganeti-ha [\d.]+\nNode\.js .*\n$/);
  });

  it('is not removed while Pacemaker needs an agent or a fence program of it', async () => {
    const script = `
      rpm --install --nodeps RPMS/*/*.rpm
      mkdir -p /run/ganeti-ha
      touch /run/ganeti-ha/node.started
      cp /bin/sleep /tmp/pacemaker-execd
      /tmp/pacemaker-execd 60 >/dev/null 2>&1 &
      until grep -q pacemaker-execd /proc/$!/comm; do sleep 0.1; done
      rpm --erase ganeti-ha 2>&1 || echo refused
      rm /run/ganeti-ha/node.started
      mkdir -p /var/lib/pacemaker/cib
      echo '<primitive type="fence_ganeti"/>' >/var/lib/pacemaker/cib/cib.xml
      rpm --erase ganeti-ha 2>&1 || echo refused
      kill $!
      test -x /usr/lib/ocf/resource.d/ganeti/ganeti-node`;
    assert.match(
      await run(['sh', '-exc', script]),
      /was not removed.*gnt-ha setup --undo.*refused\n.*a fence device.*Replace each device that names fence_ganeti.*refused\n$/s,
    );
  });
});
