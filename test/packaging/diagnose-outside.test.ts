// Runs the diagnose scripts for what is outside a node: its shared storage, and the uplink of its guests.

import assert from 'node:assert/strict';
import { readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { type Files, type Host, makeHost } from './diagnose-host.ts';

const DISK = 'run/ganeti/instance-disks/web:0';

function verdict(host: Host, script: string): string {
  const { status, fence, unchecked } = host.diagnose(script);
  return status + (fence ? ', fence' : '') + (unchecked ? ', unchecked' : '');
}

describe('the diagnose script nfs', () => {
  const SHARE = 'filer:/vm /srv/shared nfs4 rw 0 0\n';
  const hostWith = (files: Files, tools: Files): Host =>
    makeHost({ 'var/lib/ganeti/ssconf_shared_file_storage_dir': '/srv/shared/ganeti\n', ...files }, tools);

  it("ignores a dead mount that is not Ganeti's", () => {
    const mounts = `${SHARE}filer:/old /srv/shared2 nfs rw 0 0\n`;
    const host = hostWith({ 'proc/mounts': mounts }, { stat: 'case $2 in *2) exit 1 ;; esac' });
    assert.deepEqual(host.diagnose('nfs'), { status: 'Ok', details: 'these answer: /srv/shared', code: 0 });
  });

  it('asks for fencing only if a guest has a disk on the lost mount', () => {
    const host = hostWith({ 'proc/mounts': SHARE }, { stat: 'exit 1' });
    host.link(`${DISK}1`, '/dev/drbd0');
    assert.equal(verdict(host, 'nfs'), 'evacuate');
    host.link(DISK, '/srv/shared/ganeti/web/disk0');
    assert.equal(verdict(host, 'nfs'), 'evacuate-failover, fence');
  });

  it('reports a mount of fstab that is missing, and proves nothing without any', () => {
    assert.equal(hostWith({ 'etc/fstab': SHARE }, {}).diagnose('nfs').details, 'not mounted: /srv/shared');
    assert.equal(verdict(hostWith({}, {}), 'nfs'), 'Ok, unchecked');
  });

  it('does not wait for a process that survives its kill, and adds no second one', () => {
    const timeout = '[ "$1" = -s ] && { shift 3; exec "$@"; }; shift; exec /usr/bin/timeout 0.3 "$@"';
    const stat = 'echo $$ >>"$DIAGNOSE_ROOT/pids"; exec /bin/sleep 30';
    const host = hostWith({ 'proc/mounts': SHARE }, { stat, timeout });
    assert.deepEqual([verdict(host, 'nfs'), verdict(host, 'nfs')], ['evacuate', 'evacuate']);
    const pids = readFileSync(join(host.root, 'pids'), 'utf8').trim().split('\n');
    // This throws if the process has ended, so the script has not waited for it.
    for (const pid of pids) process.kill(Number(pid));
    assert.equal(pids.length, 1);
  });
});

describe('the diagnose script rbd', () => {
  it('takes only a timeout for a loss', () => {
    const verdicts = [0, 2, 110, 108].map((code) => verdict(makeHost({}, { rbd: `exit ${code}` }), 'rbd'));
    assert.deepEqual(verdicts, ['Ok', 'Ok, unchecked', 'evacuate', 'Ok, unchecked']);
  });

  it('neither empties nor fences a node because of a missing keyring or a blocklist entry', () => {
    for (const rbd of [`echo "rbd: couldn't connect to the cluster!" >&2; exit 95`, 'exit 108']) {
      const host = makeHost({}, { rbd });
      host.link(DISK, '/dev/rbd0');
      assert.equal(verdict(host, 'rbd'), 'Ok, unchecked');
    }
  });

  it("asks for fencing if a guest uses a device, or QEMU's own client", () => {
    const tools = { rbd: 'kill -KILL $$' };
    const mapped = makeHost({}, tools);
    mapped.link(DISK, '/dev/rbd0');
    const own = makeHost({ 'run/ganeti/kvm-hypervisor/conf/web.runtime': '{"dev_type": "rbd"}' }, tools);
    for (const host of [mapped, own]) assert.equal(verdict(host, 'rbd'), 'evacuate-failover, fence');
  });
});

describe('the diagnose script multipath', () => {
  const DEVICES = {
    'sys/block/dm-0/dm/uuid': 'mpath-36001',
    'sys/block/dm-0/dm/name': 'lun0',
    'sys/block/dm-1/dm/uuid': 'mpath-36002',
    'sys/block/dm-1/dm/name': 'lun1',
    'sys/block/dm-2/dm/uuid': 'LVM-abc',
    'sys/block/dm-2/slaves/dm-1': '',
  };

  it('reports Ok while one device can be read', () => {
    assert.equal(verdict(makeHost(DEVICES, { dd: 'case $1 in *dm-0) exit 1 ;; esac' }), 'multipath'), 'Ok');
    assert.equal(verdict(makeHost({}), 'multipath'), 'Ok, unchecked');
  });

  it('asks for fencing only if a guest has a disk there, also through LVM', () => {
    const host = makeHost(DEVICES, { dd: 'case $1 in *dm-[01]) exit 1 ;; esac' });
    assert.equal(verdict(host, 'multipath'), 'evacuate');
    host.link(DISK, '/dev/vg/web');
    host.link('dev/vg/web', '../dm-2');
    assert.equal(verdict(host, 'multipath'), 'evacuate-failover, fence');
  });
});

it('no other user can open the locks of the scripts for storage, and so make it look lost', () => {
  const host = makeHost(
    {
      'var/lib/ganeti/ssconf_shared_file_storage_dir': '/srv/shared\n',
      'proc/mounts': 'filer:/vm /srv/shared nfs4 rw 0 0\n',
      'sys/block/dm-0/dm/uuid': 'mpath-36001',
      'sys/block/dm-0/dm/name': 'lun0',
    },
    { stat: '', dd: '' },
  );
  assert.deepEqual([verdict(host, 'nfs'), verdict(host, 'multipath')], ['Ok', 'Ok']);
  const run = join(host.root, 'run/ganeti-ha');
  assert.deepEqual(
    readdirSync(run).map((name) => statSync(join(run, name)).mode & 0o777),
    [0o600, 0o600],
  );
});

describe('the diagnose script uplink', () => {
  const port = (name: string, carrier: number): Files => ({
    [`sys/class/net/br0/brif/${name}`]: '',
    [`sys/class/net/${name}/carrier`]: `${carrier}\n`,
  });
  const GUEST = { ...port('tap0', 1), 'sys/class/net/tap0/tun_flags': '' };

  it('does not take a guest for an uplink', () => {
    const report = makeHost({ ...port('eth1', 0), ...GUEST }).diagnose('uplink');
    assert.deepEqual(report, { status: 'evacuate', details: 'no carrier: br0 (ports: eth1)', code: 0 });
  });

  it('ignores a bridge that never had a working uplink or guests, and one only for guests', () => {
    for (const files of [port('eth1', 0), GUEST]) {
      assert.equal(makeHost(files).diagnose('uplink').status, 'Ok');
    }
  });

  it('reports a lost uplink also without guests, and if the device is gone', () => {
    const host = makeHost({ ...port('eth1', 1), ...port('eth2', 0) });
    assert.equal(verdict(host, 'uplink'), 'Ok');
    rmSync(join(host.root, 'sys/class/net/br0/brif/eth1'));
    assert.equal(verdict(host, 'uplink'), 'evacuate');
  });
});
