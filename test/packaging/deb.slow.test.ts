// Tests the files and the control data of the Debian package.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { before, describe, it } from 'node:test';
import { makePackage, packInto } from '../../packaging/deb/package.ts';
import { debianChangelog, readReleases } from '../../packaging/deb/release.ts';
import { DOCS_DIR } from '../../src/env/paths.ts';
import { REASON_CODE_DEFINITIONS } from '../../src/problems/reasons.ts';
import { filesOf } from '../runner/files.ts';

const PROJECT = join(import.meta.dirname, '../..');
const DIAGNOSE = './usr/share/ganeti-ha/node-diagnose-commands/';
const APT = '/etc/apt/apt.conf.d/52ganeti-ha';
const CRON = '/etc/cron.d/ganeti-ha-notify';
const NEEDRESTART = '/etc/needrestart/conf.d/ganeti-ha.conf';
const LOGROTATE = '/etc/logrotate.d/ganeti-ha';
const SHIPPED = '/usr/share/ganeti-ha/hooks';

/** The hooks that have a script of their own. */
const HOOKS = [
  ...['check', 'diagnose', 'fenced', 'guests', 'logbook', 'problems', 'repair', 'shun'].map(
    (name) => `maintd-${name}-post.d/ganeti-ha`,
  ),
  'master-ip-turnup-post.d/ganeti-maintd',
];

/** The other hooks, each with the script that it shares. */
const SHARING = new Map([
  ...['export', 'failover', 'migrate', 'modify', 'move', 'reboot', 'start'].map(
    (name) => [`instance-${name}-pre.d/ganeti-ha`, 'instance-hook'] as const,
  ),
  ...['add', 'modify', 'remove'].flatMap((name) =>
    ['pre', 'post'].map((phase) => [`node-${name}-${phase}.d/ganeti-ha`, 'ganeti-hook'] as const),
  ),
  ['cluster-rename-post.d/ganeti-ha', 'ganeti-hook'],
  ['instance-recreate-disks-post.d/ganeti-ha', 'recreate-hook'],
]);

describe('the Debian package', () => {
  let deb = '';
  before(async () => {
    deb = await makePackage();
  });

  function field(name: string): string {
    return execFileSync('dpkg-deb', ['--field', deb, name], { encoding: 'utf8' }).trim();
  }

  it('contains exactly these files, all owned by root', () => {
    const listing = execFileSync('dpkg-deb', ['--contents', deb], { encoding: 'utf8' }).trim().split('\n');
    assert.deepEqual(
      listing.filter((line) => !line.includes(' root/root ')),
      [],
    );
    const paths = listing.map((line) => line.split(/\s+/).slice(5).join(' '));
    const files = paths.filter(
      (path) => !path.endsWith('/') && !path.startsWith(DIAGNOSE) && !path.startsWith(`.${DOCS_DIR}/`),
    );
    for (const page of filesOf('docs/**/*.*')) {
      assert.ok(paths.includes(page.replace('docs', `.${DOCS_DIR}`)), page);
    }
    const hooks = [...HOOKS, ...SHARING.keys()].sort();
    assert.deepEqual(files.sort(), [
      `.${APT}`,
      `.${CRON}`,
      ...hooks.map((hook) => `./etc/ganeti/hooks/${hook} -> ${SHIPPED}/${hook}`),
      `.${LOGROTATE}`,
      `.${NEEDRESTART}`,
      './usr/lib/ganeti-ha/ganeti-ha',
      './usr/lib/ganeti-ha/ganeti-shun -> ganeti-ha',
      './usr/lib/ocf/resource.d/ganeti/ganeti-master -> ../../../ganeti-ha/ganeti-ha',
      './usr/lib/ocf/resource.d/ganeti/ganeti-master-promotable -> ../../../ganeti-ha/ganeti-ha',
      './usr/lib/ocf/resource.d/ganeti/ganeti-node -> ../../../ganeti-ha/ganeti-ha',
      './usr/lib/systemd/system/ganeti-maintd.service',
      './usr/lib/systemd/system/ganeti-shun-failed.service',
      './usr/lib/systemd/system/ganeti-shun.service',
      './usr/lib/systemd/system/ganeti-shutdown.service',
      './usr/lib/systemd/system/multi-user.target.wants/ganeti-shun.service -> ../ganeti-shun.service',
      './usr/lib/systemd/system/multi-user.target.wants/ganeti-shutdown.service -> ../ganeti-shutdown.service',
      './usr/lib/systemd/system/pacemaker.service.d/ganeti-ha-drbd.conf',
      './usr/lib/systemd/system/pacemaker.service.d/ganeti-ha-memory.conf',
      './usr/lib/systemd/system/pacemaker.service.d/ganeti-ha-quorum.conf',
      './usr/lib/systemd/system/pacemaker_remote.service.d/ganeti-ha-drbd.conf',
      './usr/lib/systemd/system/session-.scope.d/ganeti-ha-session.conf',
      './usr/lib/sysusers.d/ganeti-ha.conf',
      './usr/lib/tmpfiles.d/ganeti-ha.conf',
      './usr/sbin/drbdsetup-84',
      './usr/sbin/fence_ganeti -> ../lib/ganeti-ha/ganeti-ha',
      './usr/sbin/fence_ganeti_wait',
      './usr/sbin/ganeti-maintd -> ../lib/ganeti-ha/ganeti-ha',
      './usr/sbin/gnt-ha -> ../lib/ganeti-ha/ganeti-ha',
      './usr/share/bash-completion/completions/gnt-ha',
      './usr/share/doc/ganeti-ha/changelog.gz',
      './usr/share/doc/ganeti-ha/copyright',
      './usr/share/doc/ganeti-ha/docs -> ../../ganeti-ha/docs',
      './usr/share/doc/ganeti-ha/sbom.cdx.json',
      './usr/share/doc/ganeti-ha/third-party.txt.gz',
      './usr/share/fish/vendor_completions.d/gnt-ha.fish',
      ...['ARCHITECTURE', 'CHANGELOG', 'CONTRIBUTING', 'SECURITY'].map(
        (name) => `./usr/share/ganeti-ha/${name}.md`,
      ),
      './usr/share/ganeti-ha/bmc-password',
      './usr/share/ganeti-ha/ceph-shortcut',
      './usr/share/ganeti-ha/ceph_connection.py',
      './usr/share/ganeti-ha/daemon-util-hook',
      './usr/share/ganeti-ha/drbd-handler',
      './usr/share/ganeti-ha/ganeti-hook',
      ...hooks.map(
        (hook) => `.${SHIPPED}/${hook}${SHARING.has(hook) ? ` -> ../../${SHARING.get(hook)}` : ''}`,
      ),
      './usr/share/ganeti-ha/instance-hook',
      './usr/share/ganeti-ha/ipmitool',
      './usr/share/ganeti-ha/monitoring/ganeti-ha-dashboard.json',
      './usr/share/ganeti-ha/monitoring/ganeti-ha.rules.yml',
      './usr/share/ganeti-ha/notify/mail',
      './usr/share/ganeti-ha/notify/webhook',
      './usr/share/ganeti-ha/qdevice-certificate',
      './usr/share/ganeti-ha/recreate-hook',
      './usr/share/ganeti-ha/second-password',
      './usr/share/ganeti-ha/setup.example.yaml',
      './usr/share/ganeti-ha/setup.schema.json',
      './usr/share/ganeti-ha/snmp',
      './usr/share/ganeti-ha/storage-probe',
      './usr/share/lintian/overrides/ganeti-ha',
      './usr/share/man/man7/ocf_ganeti_ganeti-master-promotable.7.gz',
      './usr/share/man/man7/ocf_ganeti_ganeti-master.7.gz',
      './usr/share/man/man7/ocf_ganeti_ganeti-node.7.gz',
      './usr/share/man/man8/fence_ganeti.8.gz',
      './usr/share/man/man8/fence_ganeti_wait.8.gz',
      './usr/share/man/man8/ganeti-maintd.8.gz',
      './usr/share/man/man8/gnt-ha.8.gz',
      './usr/share/zsh/vendor-completions/_gnt-ha',
    ]);
    for (const folder of ['./etc/ganeti-ha/simulate.d/', './var/lib/ganeti-ha/']) {
      assert.ok(
        listing.some((line) => line.startsWith('drwxr-xr-x') && line.endsWith(` ${folder}`)),
        folder,
      );
    }
  });

  it('has the hooks of noded and all diagnose scripts as executable files', () => {
    const scripts = readdirSync(join(PROJECT, 'agents/diagnose')).map((name) => `${DIAGNOSE}${name}`);
    const listing = execFileSync('dpkg-deb', ['--contents', deb], { encoding: 'utf8' }).split('\n');
    for (const path of [
      ...HOOKS.map((hook) => `.${SHIPPED}/${hook}`),
      './usr/share/ganeti-ha/ganeti-hook',
      ...scripts,
    ]) {
      assert.ok(
        listing.some((line) => line.startsWith('-rwxr-xr-x') && line.endsWith(` ${path}`)),
        path,
      );
    }
  });

  it('has the page of each reason code', () => {
    const listing = execFileSync('dpkg-deb', ['--contents', deb], { encoding: 'utf8' });
    for (const code of Object.keys(REASON_CODE_DEFINITIONS)) {
      assert.ok(listing.includes(` .${DOCS_DIR}/reference/reasons/${code}.md\n`), code);
    }
  });

  it('treats only the files for apt, cron, logrotate and needrestart as configuration, and no hook', () => {
    const conffiles = execFileSync('dpkg-deb', ['--info', deb, 'conffiles'], { encoding: 'utf8' });
    assert.deepEqual(conffiles.trim().split('\n'), [APT, CRON, LOGROTATE, NEEDRESTART]);
  });

  it('depends on the programs that the agents call and on the libraries of the binary', () => {
    const depends = field('Depends');
    for (const needed of [
      'libc6 (>= 2.28)',
      'libstdc++6',
      'libgcc-s1',
      'libatomic1',
      'pacemaker-cli-utils',
      'resource-agents',
    ]) {
      assert.ok(depends.includes(needed), `${needed} is not in ${depends}`);
    }
    assert.match(depends, /pacemaker \| pacemaker-remote/);
  });

  it('has a binary whose newest library symbols are GLIBC 2.28 and GLIBCXX 3.4.21', () => {
    const symbols = readFileSync(join(PROJECT, 'build/root/usr/lib/ganeti-ha/ganeti-ha')).toString('latin1');
    const newest = (name: string): string =>
      [
        ...new Set(
          [...symbols.matchAll(new RegExp(`\\0${name}_(\\d[\\d.]*)(?=\\0)`, 'g'))].map(
            ([, found]) => found ?? '',
          ),
        ),
      ]
        .sort((a, b) => a.localeCompare(b, 'en', { numeric: true }))
        .at(-1) ?? '';
    assert.equal(newest('GLIBC'), '2.28');
    assert.equal(newest('GLIBCXX'), '3.4.21');
  });

  it('has the version of package.json, which is the newest one in CHANGELOG.md', () => {
    const described: { version?: string } = JSON.parse(readFileSync(join(PROJECT, 'package.json'), 'utf8'));
    assert.equal(field('Version'), described.version);
    assert.equal(readReleases()[0]?.version, described.version);
  });

  it('is identical, byte for byte, when it is packed again', () => {
    const folder = mkdtempSync(join(tmpdir(), 'deb-test-'));
    try {
      const secondDeb = join(folder, 'again.deb');
      packInto(secondDeb);
      const hash = (path: string): string => createHash('sha256').update(readFileSync(path)).digest('hex');
      assert.equal(hash(secondDeb), hash(deb));
    } finally {
      rmSync(folder, { recursive: true });
    }
  });

  it('names the licence of every npm package in the binary', () => {
    const licences = execFileSync('sh', [
      '-c',
      'dpkg-deb --fsys-tarfile "$0" | tar -xO ./usr/share/doc/ganeti-ha/third-party.txt.gz | gzip -dc',
      deb,
    ]).toString();
    const packages = readFileSync(join(PROJECT, 'build/root.packages'), 'utf8').split('\n').filter(Boolean);
    assert.ok(packages.includes('commander'), 'the list of bundled packages is not right');
    for (const name of packages) assert.ok(licences.includes(`npm package ${name}\n`), name);
    assert.ok(existsSync(deb));
  });
});

describe('the Debian changelog', () => {
  it('is made from CHANGELOG.md, with the day of the release and wrapped lines', () => {
    const releases = readReleases(
      '# Changes\n\n## 1.2.0 (2026-03-01)\n\nA summary.\n\n- One\n  and a half.\n\n### More\n\n- Two.\n\n## 1.1.0 (2026-02-01)\n\n- Zero.\n',
    );
    assert.equal(
      debianChangelog(releases).replaceAll(/ -- .*> {2}/g, ' -- X  '),
      'ganeti-ha (1.2.0) unstable; urgency=medium\n\n  * One and a half.\n  * Two.\n\n -- X  Sun, 01 Mar 2026 00:00:00 +0000\n\n' +
        'ganeti-ha (1.1.0) unstable; urgency=medium\n\n  * Zero.\n\n -- X  Sun, 01 Feb 2026 00:00:00 +0000\n',
    );
  });

  it('rejects a section without a date', () => {
    assert.throws(() => readReleases('## 1.0.0\n\n- One.\n'), /VERSION \(YYYY-MM-DD\)/);
  });
});
