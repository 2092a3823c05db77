// A node dies in a cluster whose nodes differ. Each instance must end on a node that can run it.

import assert from 'node:assert/strict';
import { listInstances } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { fullName } from '../network.ts';
import { bootAndWait } from './drill-lab.ts';
import { guestDrillsOn } from './guest-drills.ts';

const { drill } = guestDrillsOn({ hasSlowMigrations: false, watcher: false });

/** An `ext` provider whose volumes exist on one node only, as those of ZFS do. The hypervisor `fake` never opens them. */
const LOCAL_PROVIDER = `
mkdir -p /usr/share/ganeti/extstorage/local /var/lib/localvol /var/log/ganeti/extstorage
cd /usr/share/ganeti/extstorage/local
script() { printf '#!/bin/sh\\n%s\\n' "$2" >$1; chmod +x $1; }
script create 'mknod /var/lib/localvol/$VOL_NAME b 60 0'
script attach 'printf %s /var/lib/localvol/$VOL_NAME'
script remove 'rm -f /var/lib/localvol/$VOL_NAME'
for name in detach grow setinfo verify; do script $name true; done
: >parameters.list`;

const TEMPLATES = 'file,sharedfile,diskless,ext';

const ADD = 'gnt-instance add -o noop+default --no-name-check --no-ip-check --no-install -H fake';

/** `balloon` has more `maxmem` than any node has memory, and is started before `vlan`. */
function listAdditions(node: string): readonly string[] {
  const add = (name: string, options: string) => `${ADD} ${options} -n ${node} ${fullName(name)}`;
  const onVlan = '-t diskless --net 0:link=br-vlan';
  return [
    `gnt-cluster modify --enabled-hypervisors=kvm,fake --enabled-disk-templates=${TEMPLATES} --ipolicy-disk-templates=${TEMPLATES}`,
    // As a virtio device the image would become the guest's first disk.
    'gnt-instance modify -H cdrom_image_path=/srv/install.iso,cdrom_disk_type=ide shop',
    add('zfs', '-B memory=128 -t ext --disk 0:size=32M,provider=local'),
    add('vlan', `-B memory=128 ${onVlan}`),
    add('balloon', `-B minmem=128,maxmem=4000000 ${onVlan} --ignore-ipolicy --tags=ocf:repair:priority:90`),
    'for name in zfs vlan balloon; do gnt-instance startup $name; done',
  ];
}

function waitUntilRunning(lab: Lab, host: string, names: readonly string[]): Promise<unknown> {
  const look = async () => {
    const { stdout } = await lab.exec(host, 'ls /run/ganeti/fake-hypervisor', { check: false });
    return names.every((name) => stdout.includes(name)) || new NotYet(stdout);
  };
  return lab.waitFor(`${names.join(', ')} on ${host}`, look, 240_000, 1_000);
}

drill(
  'instances go to the node that has their bridge, their file and their memory, and one returns to its only disk',
  { shop: 'third' },
  async ({ lab, client, master, second, third }) => {
    const run = async (command: string, check = true) =>
      (await lab.exec(master, command, { timeoutMs: 180_000, check })).stdout;
    for (const host of lab.hosts) await lab.exec(host, ['sh', '-e'], { input: LOCAL_PROVIDER });
    for (const host of [second, third]) {
      await lab.exec(host, 'truncate -s 1M /srv/install.iso; ip link add br-vlan up type bridge');
    }
    for (const command of listAdditions(fullName(third))) await run(command);
    const prediction = await run(`gnt-ha check --fail ${third}`, false);
    for (const name of ['shop', 'vlan', 'balloon']) {
      assert.match(prediction, new RegExp(`${name}\\S+ +starts on ${second}`));
    }
    assert.match(prediction, /zfs\S+ +may stay down: .*repairs\.storage does not declare local as shared/);

    await lab.kill(third);
    await client.waitUntilHeard('shop', { on: second, timeoutMs: 240_000 });
    await waitUntilRunning(lab, second, ['vlan', 'balloon']);
    const listFailed = () => run('gnt-job list --error --no-headers -o summary');
    await lab.waitFor('an attempt for zfs', async () => (await listFailed()).includes('zfs'), 120_000, 3_000);
    // `balloon` holds all memory until its job has limited it, so a start in that second is refused and repeated.
    const failures = (await run('gnt-job list --error --no-headers -o summary,opresult')).split('\n');
    const isRefusedBesideBalloon = (line: string): boolean =>
      /STARTUP\((shop|vlan)\b.*Not enough memory on node/.test(line) &&
      line.includes(`node ${fullName(second)}`);
    assert.doesNotMatch(
      failures.filter((line) => !isRefusedBesideBalloon(line)).join('\n'),
      /shop|vlan|balloon/,
    );
    assert.notEqual((await listInstances(lab)).get('zfs')?.host, third);

    await bootAndWait(lab, third);
    await run(`gnt-ha readmit ${third}`);
    await waitUntilRunning(lab, third, ['zfs']);
    return { fenced: [third], offlined: [third], isLabSpent: true };
  },
);
