// Runs the shipped diagnose scripts as a node runs them. Only the hardware and the tools that ask it are made up.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { type Files, type Host, makeHost, type Report } from './diagnose-host.ts';

/** Makes a smartctl that prints a text for each disk, and ends with a code. */
function smartctl(disks: Readonly<Record<string, readonly [code: number, text: string]>>): Files {
  const cases = Object.entries(disks).map(
    ([disk, [code, text]]) => `/dev/${disk}) cat <<'END'\n${text}\nEND\nexit ${code} ;;`,
  );
  return { smartctl: ['for disk; do :; done', 'case $disk in', ...cases, '*) exit 2 ;;', 'esac'].join('\n') };
}

const PASSED = 'SMART overall-health self-assessment test result: PASSED';
const FAILED = `SMART overall-health self-assessment test result: FAILED!
Drive failure expected in less than 24 hours. SAVE ALL DATA.`;

function nvme(warning: string, used: number): string {
  return `SMART overall-health self-assessment test result: FAILED!
- ${warning}

SMART/Health Information (NVMe Log 0x02)
Critical Warning:                   0x04
Available Spare:                    100%
Available Spare Threshold:          10%
Percentage Used:                    ${used}%
Media and Data Integrity Errors:    0`;
}

describe('the diagnose script disks', () => {
  const SDA = { 'sys/block/sda/size': '1' };
  const SDB = { 'sys/block/sdb/size': '1', 'proc/mounts': '/dev/sdb /srv ext4 rw 0 0\n' };
  const reportFor = (disk: string, code: number, text: string): Report =>
    makeHost(
      { [`sys/block/${disk}/size`]: '1', 'proc/mounts': `/dev/${disk} / ext4 rw 0 0\n` },
      smartctl({ [disk]: [code, text] }),
    ).diagnose('disks');

  it('reports Ok for healthy disks', () => {
    const host = makeHost({ ...SDA, ...SDB }, smartctl({ sda: [0, PASSED], sdb: [0, PASSED] }));
    assert.deepEqual(host.diagnose('disks'), { status: 'Ok', details: 'sda ok;sdb ok', code: 0 });
  });

  it('takes a failing disk for used if the search for open files exceeds its time', () => {
    const tools = smartctl({ sda: [24, FAILED] });
    assert.equal(makeHost(SDA, tools).diagnose('disks').status, 'Ok');
    const timeout = 'case $* in *fd*) exit 124 ;; esac; exec /usr/bin/timeout "$@"';
    assert.equal(makeHost(SDA, { ...tools, timeout }).diagnose('disks').status, 'evacuate');
  });

  it('reports evacuate if one of the disks announces its failure', () => {
    const host = makeHost({ ...SDA, ...SDB }, smartctl({ sda: [0, PASSED], sdb: [24, FAILED] }));
    assert.deepEqual(host.diagnose('disks'), { status: 'evacuate', details: 'sda ok;sdb fails', code: 0 });
  });

  it('reports evacuate for a SAS disk that expects its failure, but not for a hot one', () => {
    const failing =
      'SMART Health Status: HARDWARE IMPENDING FAILURE GENERAL HARD DRIVE FAILURE [asc=5d, ascq=10]';
    assert.equal(reportFor('sda', 8, failing).status, 'evacuate');

    // smartctl 7.3 writes the first form, and 7.4 the second.
    for (const words of [
      'WARNING - SPECIFIED TEMPERATURE EXCEEDED',
      'Warning - specified temperature exceeded',
    ]) {
      const hot = `SMART Health Status: ${words} [asc=b, ascq=1]`;
      assert.deepEqual(reportFor('sda', 8, hot), { status: 'Ok', details: 'sda warns', code: 0 });
    }
  });

  it('reports evacuate for an NVMe disk that has no spare cells, is read-only or is unreliable', () => {
    const spare = nvme('available spare has fallen below threshold', 130);
    const readOnly = nvme('media has been placed in read only mode', 100);
    const unreliable = nvme('NVM subsystem reliability has been degraded', 14);
    for (const text of [spare, readOnly, unreliable]) {
      assert.equal(reportFor('nvme0n1', 8, text).status, 'evacuate', text);
    }
  });

  it('reports Ok for an NVMe disk that is only hot, or only older than its warranty', () => {
    const hot = nvme('temperature is above or below threshold', 3);
    const worn = nvme('NVM subsystem reliability has been degraded', 104);
    assert.deepEqual(reportFor('nvme0n1', 8, hot), { status: 'Ok', details: 'nvme0n1 warns', code: 0 });
    assert.deepEqual(reportFor('nvme0n1', 8, worn), { status: 'Ok', details: 'nvme0n1 is worn', code: 0 });
  });

  it('reports Ok for a failing disk only if all its data is in arrays with redundancy', () => {
    const status = (files: Files): string =>
      makeHost(files, smartctl({ sda: [8, FAILED] })).diagnose('disks').status;
    const mirror = { 'sys/block/sda/sda1/holders/md0/md/degraded': '0\n' };
    assert.equal(status(mirror), 'Ok');
    assert.equal(status({ ...mirror, 'sys/block/sda/sda2/holders/dm-0/size': '1' }), 'evacuate');
    assert.equal(status({ 'sys/block/sda/holders/md0/md/level': 'raid0\n' }), 'evacuate');
    assert.equal(
      status({ 'sys/block/sda/sda1/holders/md0/md/degraded': '1\n' }),
      'evacuate',
      'the last copy',
    );
    assert.equal(status({ 'sys/block/sda/sda1/size': '1' }), 'Ok', 'it was removed from its array');
    assert.equal(status({ ...mirror, 'sys/block/sda/holders/md1/md/level': '\n' }), 'Ok', 'a container');
    const mounted = { 'sys/block/sda/sda2/size': '1', 'proc/mounts': '/dev/sda2 /srv ext4 rw 0 0\n' };
    assert.equal(status({ ...mirror, ...mounted }), 'evacuate', 'a partition without a holder');
  });

  it('reports evacuate if every copy in an array is on a failing disk', () => {
    const members = ['sda', 'sdb'];
    const mirror = Object.fromEntries(
      members.flatMap((disk) => {
        const array = `sys/block/${disk}/${disk}1/holders/md0/md`;
        const states = members.map((member) => [`${array}/dev-${member}1/state`, 'in_sync\n']);
        return [[`${array}/degraded`, '0\n'], [`${array}/level`, 'raid1\n'], ...states];
      }),
    );
    const statusWith = (sdb: [number, string]): string =>
      makeHost(mirror, smartctl({ sda: [8, FAILED], sdb })).diagnose('disks').status;
    assert.deepEqual([statusWith([0, '']), statusWith([8, FAILED])], ['Ok', 'evacuate']);
  });

  it('reports Ok for a disk without SMART, as a RAID controller shows them', () => {
    assert.deepEqual(reportFor('sda', 2, ''), { status: 'Ok', details: 'sda has no SMART status', code: 0 });
  });

  it('ends with an error if a disk does not answer, which leaves an earlier report valid', () => {
    for (const code of [124, 137]) {
      assert.deepEqual(reportFor('sda', code, ''), { status: 'Ok', details: 'sda does not answer', code: 1 });
    }
  });

  it('reports Ok without disks, and fails without smartctl', () => {
    const none = makeHost({}, smartctl({})).diagnose('disks');
    assert.deepEqual(none, { status: 'Ok', details: 'there are no SATA, SAS or NVMe disks', code: 0 });
    const missing = 'smartctl is missing: install the package smartmontools';
    assert.deepEqual(makeHost(SDA).diagnose('disks'), { status: 'Ok', details: missing, code: 1 });
  });
});

describe('the diagnose script memory', () => {
  const controller = (name: string, uncorrectable: string, corrected: string, seconds: number): Files => ({
    [`sys/devices/system/edac/mc/${name}/ue_count`]: `${uncorrectable}\n`,
    [`sys/devices/system/edac/mc/${name}/ce_count`]: `${corrected}\n`,
    [`sys/devices/system/edac/mc/${name}/seconds_since_reset`]: `${seconds}\n`,
  });

  it('reports evacuate after an uncorrectable error of any controller', () => {
    const host = makeHost({ ...controller('mc0', '0', '3', 500), ...controller('mc1', '1', '0', 500) });
    const details = 'mc0: 0 uncorrectable, 3 corrected; mc1: 1 uncorrectable, 0 corrected';
    assert.deepEqual(host.diagnose('memory'), { status: 'evacuate', details, code: 0 });
  });

  it('reports evacuate for very many corrected errors a day', () => {
    const status = (corrected: number, days: number): string =>
      makeHost(controller('mc0', '0', `${corrected}`, days * 86_400)).diagnose('memory').status;
    assert.deepEqual([status(1000, 0), status(1001, 0)], ['Ok', 'evacuate']);
    assert.deepEqual([status(301_000, 300), status(301_001, 300)], ['Ok', 'evacuate']);
  });

  it('reports Ok for counters that it cannot read', () => {
    for (const invalid of ['', 'many', '-1', '"']) {
      assert.deepEqual(makeHost(controller('mc0', invalid, '0', 500)).diagnose('memory'), {
        status: 'Ok',
        details: 'mc0 cannot be read',
        code: 0,
      });
    }
  });

  it('reports Ok without ECC memory', () => {
    const { status, details } = makeHost({}).diagnose('memory');
    assert.equal(status, 'Ok');
    assert.match(details, /no ECC memory, or no driver/);
  });
});

describe('the diagnose script raid', () => {
  const array = (level: string, disks: string, missing: string, action = 'idle'): Files => ({
    'sys/block/md0/md/level': `${level}\n`,
    'sys/block/md0/md/raid_disks': `${disks}\n`,
    'sys/block/md0/md/degraded': `${missing}\n`,
    'sys/block/md0/md/sync_action': `${action}\n`,
  });

  const statusAfterAnHour = (files: Files): string => {
    const host = makeHost(files);
    host.diagnose('raid');
    host.pass(60);
    return host.diagnose('raid').status;
  };

  it('reports evacuate if one more failed disk would lose data', () => {
    assert.equal(statusAfterAnHour(array('raid1', '2', '1')), 'evacuate');
    assert.equal(statusAfterAnHour(array('raid5', '4', '1')), 'evacuate');
    assert.equal(statusAfterAnHour(array('raid6', '6', '2')), 'evacuate');
    assert.equal(statusAfterAnHour(array('raid10', '4 (6)', '1')), 'evacuate');
  });

  it('reports Ok if the array can lose another disk, is being rebuilt, or never had redundancy', () => {
    assert.equal(statusAfterAnHour(array('raid1', '3', '1')), 'Ok');
    assert.equal(statusAfterAnHour(array('raid6', '6', '1')), 'Ok');
    assert.equal(statusAfterAnHour(array('raid1', '2', '1', 'recover')), 'Ok');
    assert.equal(statusAfterAnHour({ 'sys/block/md0/md/level': 'raid0\n' }), 'Ok');
  });

  it('reports Ok for half an hour, so that a disk can be replaced', () => {
    const host = makeHost(array('raid1', '2', '1'));
    assert.match(host.diagnose('raid').details, /^at risk, but for less than 30 minutes: md0: 1 of 2 disks/);
    host.pass(29);
    assert.equal(host.diagnose('raid').status, 'Ok');
    // The new disk fails as well. This is another half an hour.
    host.put(array('raid1', '2', '1', 'recover'));
    host.diagnose('raid');
    host.put(array('raid1', '2', '1'));
    host.diagnose('raid');
    host.pass(29);
    assert.equal(host.diagnose('raid').status, 'Ok');
    host.pass(3);
    assert.equal(host.diagnose('raid').status, 'evacuate');
  });

  it('reports Ok for healthy and for unreadable arrays, and without any', () => {
    const healthy = { status: 'Ok', details: 'md0: 0 of 2 disks missing, idle', code: 0 };
    assert.deepEqual(makeHost(array('raid1', '2', '0')).diagnose('raid'), healthy);
    const unreadable = { status: 'Ok', details: 'md0 cannot be read', code: 0 };
    assert.deepEqual(makeHost(array('raid1', '', 'x')).diagnose('raid'), unreadable);
    const none = { status: 'Ok', details: 'there are no md arrays with redundancy', code: 0 };
    assert.deepEqual(makeHost({}).diagnose('raid'), none);
  });
});

describe('the diagnose script sensors', () => {
  const COOL = 'CPU1 Temp        | 0Eh | ok  |  3.1 | 45 degrees C';
  const HOT = 'CPU1 Temp        | 0Eh | ucr |  3.1 | 98 degrees C';
  const OLD = '   1 | 01/02/26 | 03:04:05 UTC | Memory #0x53 | Uncorrectable ECC | Asserted';

  /** Makes an ipmitool that prints the files `log` and `sensors`. Without such a file, it finds no hardware. */
  const makeBoard = (files: Files): Host =>
    makeHost(files, {
      ipmitool: 'cd "$DIAGNOSE_ROOT"\ncase $2 in list) cat log ;; time) cat clock ;; *) cat sensors ;; esac',
    });

  it('reports Ok for cool processors and an empty event log', () => {
    const details = 'event log: nothing new; processors: not too hot';
    const report = makeBoard({ log: '', sensors: COOL }).diagnose('sensors');
    assert.deepEqual(report, { status: 'Ok', details, code: 0 });
  });

  it('reports evacuate for a processor that stays critically hot, until the next boot', () => {
    const host = makeBoard({ log: '', sensors: HOT });
    assert.equal(host.diagnose('sensors').status, 'Ok');
    host.pass(7);
    assert.match(host.diagnose('sensors').details, /^critically hot: CPU1 Temp +98 degrees C$/);
    host.put({ sensors: COOL });
    assert.equal(host.diagnose('sensors').status, 'evacuate', 'the node is cool because it is empty');
    host.reboot();
    assert.equal(host.diagnose('sensors').status, 'Ok');
  });

  it('reports Ok if a processor was hot only for a moment', () => {
    const host = makeBoard({ log: '', sensors: HOT });
    host.diagnose('sensors');
    host.put({ sensors: COOL });
    host.pass(7);
    host.diagnose('sensors');
    host.put({ sensors: HOT });
    assert.equal(host.diagnose('sensors').status, 'Ok');
  });

  it('reports Ok for hot air, fans, and processors that are only warm', () => {
    const inlet = 'Inlet Temp       | 04h | ucr |  7.1 | 47 degrees C';
    const warm = 'CPU2 Temp        | 0Fh | unc |  3.2 | 85 degrees C';
    const host = makeBoard({ log: '', sensors: `${inlet}\n${warm}\n` });
    host.diagnose('sensors');
    host.pass(7);
    assert.equal(host.diagnose('sensors').status, 'Ok');
  });

  it('reports evacuate for a memory error since the last boot, but not for an older one', () => {
    const host = makeBoard({ log: `${OLD}\n`, sensors: COOL, clock: '01/02/26 03:04:30 UTC' });
    assert.equal(host.diagnose('sensors').status, 'Ok');
    const fan = '   2 | 02/02/26 | 03:04:05 UTC | Fan #0x30 | Lower Critical going low | Asserted';
    // The administrator has also changed the time zone.
    const sameOld = OLD.replace('03:04:05 UTC', '04:04:05 CET');
    host.put({ log: `${sameOld}\n${fan}\n` });
    assert.equal(host.diagnose('sensors').status, 'Ok');
    host.put({ log: `${sameOld}\n${fan}\n${OLD.replace('1', '3')}\n` });
    const { status, details } = host.diagnose('sensors');
    assert.equal(status, 'evacuate');
    assert.match(details, /^new in the event log: +3 +Memory 0x53 +Uncorrectable ECC +Asserted$/);
    host.reboot();
    assert.equal(host.diagnose('sensors').status, 'Ok');
  });

  it('takes an event that the first list lacked for new only if its date is after that list', () => {
    const host = makeBoard({ log: '', sensors: COOL, clock: '03/02/26 12:00:00 UTC' });
    host.diagnose('sensors');
    host.pass(30);
    const at = (time: string) => `${OLD.replace('01/02/26 | 03:04:05 UTC', time)}\n`;
    for (const time of ['01/02/26 | 03:04:05 UTC', '03/02/26 | 11:20:00 UTC', 'Pre-Init | 0000000012']) {
      host.put({ log: at(time) });
      assert.equal(host.diagnose('sensors').status, 'Ok', time);
    }
    host.put({ log: at('03/02/26 | 11:40:00 UTC') });
    assert.equal(host.diagnose('sensors').status, 'evacuate');
  });

  it('reports Ok without a management controller, and without ipmitool', () => {
    const unresponsive = { status: 'Ok', details: 'event log: no answer; sensors: no answer', code: 0 };
    assert.deepEqual(makeBoard({}).diagnose('sensors'), unresponsive);
    const missing = { status: 'Ok', details: 'ipmitool is missing: install the package ipmitool', code: 0 };
    assert.deepEqual(makeHost({}).diagnose('sensors'), missing);
  });

  it('prints valid JSON for odd names', () => {
    const host = makeBoard({ log: '', sensors: HOT.replace('CPU1', 'C"P\\U\tü') });
    assert.match(host.diagnose('sensors').details, /: CPU Temp +98 degrees C$/);
  });
});

describe('the diagnose script filesystem', () => {
  const FSTAB = `# device folder type options
UUID=1 / ext4 errors=remount-ro 0 1
UUID=2 /srv/ganeti/ xfs defaults 0 2
UUID=3 /boot/efi vfat umask=0077 0 1
UUID=4 /usr ext4 ro 0 2
/dev/sr0 /media/cdrom udf,iso9660 user,noauto 0 0
/dev/sdz1 /backup ext4 nofail 0 2
/tools.img /opt/tools auto loop 0 0
UUID=5 none swap sw 0 0
`;
  const MOUNTS = `proc /proc proc rw 0 0
/dev/sda1 / ext4 rw,relatime 0 0
/dev/sda2 /srv/ganeti xfs rw,relatime 0 0
/dev/sda3 /boot/efi vfat ro 0 0
/dev/sda4 /usr ext4 ro 0 0
/dev/sr0 /media/cdrom iso9660 ro 0 0
/dev/sdz1 /backup ext4 ro 0 0
/dev/loop0 /opt/tools squashfs ro 0 0
tmpfs /sys/fs/cgroup tmpfs ro 0 0
`;
  const reportFor = (mounts: string, fstab = FSTAB): Report =>
    makeHost({ 'etc/fstab': fstab, 'proc/mounts': mounts }).diagnose('filesystem');

  it('reports Ok if no file system is read-only by mistake', () => {
    const details = 'no file system of /etc/fstab is read-only by mistake';
    assert.deepEqual(reportFor(MOUNTS), { status: 'Ok', details, code: 0 });
  });

  it('reports evacuate if Linux has made a file system read-only', () => {
    const root = reportFor(MOUNTS.replace('/ ext4 rw', '/ ext4 ro'));
    assert.deepEqual(root, { status: 'evacuate', details: 'read-only: /', code: 0 });
    const newKernel = reportFor(MOUNTS.replace('/ ext4 rw,relatime', '/ ext4 rw,relatime,emergency_ro'));
    assert.equal(newKernel.status, 'evacuate');
    const data = reportFor(MOUNTS.replace('ganeti xfs rw', 'ganeti xfs ro'));
    assert.deepEqual(data, { status: 'evacuate', details: 'read-only: /srv/ganeti', code: 0 });
  });

  it('prints valid JSON for odd folders', () => {
    const report = reportFor('/dev/sdb1 /a"b\\040c ext4 ro 0 0\n', 'UUID=1 /a"b\\040c ext4 defaults 0 2\n');
    assert.deepEqual(report, { status: 'evacuate', details: 'read-only: /ab040c', code: 0 });
  });

  it('reports Ok if it can read no fstab', () => {
    const { status, details } = makeHost({ 'proc/mounts': MOUNTS }).diagnose('filesystem');
    assert.deepEqual([status, details], ['Ok', '/etc/fstab or /proc/mounts cannot be read']);
  });
});
