// The files that the package installs.

import { cpSync, globSync, mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { basename, dirname, join, relative } from 'node:path';
import { gzipSync } from 'node:zlib';
import { AGENTS } from '../../ocf-metadata/agents.ts';
import {
  DAEMON_UTIL_HOOK_PATH,
  DOCS_DIR,
  EVENT_LOG_FILE,
  HOOKS_DIR,
  NOTIFICATION_SCRIPTS_DIR,
  OWN_LOG_DIR,
  SETUP_EXAMPLE_FILE,
  SHIPPED_HOOKS_DIR,
  SIMULATED_FAULTS_DIR,
} from '../../src/env/paths.ts';
import { INSTANCE_START_GATE_HOOKS } from '../../src/ganeti/job-preconditions.ts';
import { bashCompletion } from '../completion/bash.ts';
import { agentPage, type Edition } from '../docs/man/agent-page.ts';
import { fencePage, fenceWaitPage } from '../docs/man/fence-page.ts';
import { gntHaPage } from '../docs/man/gnt-ha-page.ts';
import { maintdPage } from '../docs/man/maintd-page.ts';
import { exampleFile } from '../docs/settings/example.ts';
import { jsonSchema, SCHEMA_FILE } from '../docs/settings/json-schema.ts';
import { debianChangelog, type Release } from './release.ts';
import { billOfMaterials, SBOM_FILE } from './sbom.ts';
import { thirdPartyLicences } from './third-party.ts';

const PROJECT = join(import.meta.dirname, '../..');

const SHARE = 'usr/share/ganeti-ha';

/**
 * The files and folders that are copied unchanged: a glob pattern in the project, and the folder into which
 * its matches are installed. Scripts must be executable in git.
 */
const COPIES = [
  ['agents/diagnose/*', `${SHARE}/node-diagnose-commands`],
  ['agents/drbd/drbd-handler', SHARE],
  ['agents/drbd/drbdsetup-84', 'usr/sbin'],
  ['agents/fencing/{bmc-password,ipmitool,qdevice-certificate,second-password,snmp}', SHARE],
  ['agents/fencing/fence_ganeti_wait', 'usr/sbin'],
  ['agents/hooks/*.d', SHIPPED_HOOKS_DIR],
  ['agents/notify', SHARE],
  ['agents/{ceph_connection.py,ceph-shortcut,storage-probe}', SHARE],
  ['packaging/monitoring', SHARE],
] as const;

const UNITS = 'usr/lib/systemd/system';

export const ENABLED_UNITS = ['ganeti-shun.service', 'ganeti-shutdown.service'];

export const OTHER_UNITS = ['ganeti-maintd.service', 'ganeti-shun-failed.service'];

/** Units of other packages, and the file below packaging/drop-ins that adds to each. */
export const DROP_INS = [
  ['pacemaker.service', 'quorum.conf'],
  ['pacemaker.service', 'drbd.conf'],
  ['pacemaker.service', 'memory.conf'],
  ['pacemaker_remote.service', 'drbd.conf'],
  ['session-.scope', 'session.conf'],
] as const;

const DOC = 'usr/share/doc/ganeti-ha';

export const NODE_HOOKS = [
  'cluster-rename-post',
  'node-add-post',
  'node-add-pre',
  'node-modify-post',
  'node-modify-pre',
  'node-remove-post',
  'node-remove-pre',
];

/** The hook that lists the DRBD copies of an instance whose disks have been recreated. */
export const RECREATE_DISKS_HOOK = 'instance-recreate-disks-post';

/** Installs a script that serves several hooks. */
function stageHooks(stage: string, script: string, hooks: readonly string[]): void {
  cpSync(join(PROJECT, 'agents/hooks', script), join(stage, SHIPPED_HOOKS_DIR, '..', script));
  for (const hook of hooks) {
    const folder = join(stage, SHIPPED_HOOKS_DIR, `${hook}.d`);
    mkdirSync(folder);
    symlinkSync(`../../${script}`, join(folder, 'ganeti-ha'));
  }
}

/**
 * Ganeti gets only links. dpkg would treat a file below /etc as configuration: it would not restore a deleted one, and
 * would leave it behind when the package is removed.
 */
function linkHooks(stage: string): void {
  for (const folder of readdirSync(join(stage, SHIPPED_HOOKS_DIR))) {
    mkdirSync(join(stage, HOOKS_DIR, folder), { recursive: true });
    for (const name of readdirSync(join(stage, SHIPPED_HOOKS_DIR, folder))) {
      symlinkSync(join(SHIPPED_HOOKS_DIR, folder, name), join(stage, HOOKS_DIR, folder, name));
    }
  }
}

/** The files of the project that the package has as documentation. The pages link to those beside their folder. */
export const DOCUMENTS = ['docs', 'ARCHITECTURE.md', 'CHANGELOG.md', 'CONTRIBUTING.md', 'SECURITY.md'];

function stageDocumentation(stage: string): void {
  for (const name of DOCUMENTS) {
    cpSync(join(PROJECT, name), join(stage, dirname(DOCS_DIR), name), {
      recursive: true,
    });
  }
  mkdirSync(join(stage, DOC), { recursive: true });
  symlinkSync(relative(`/${DOC}`, DOCS_DIR), join(stage, DOC, 'docs'));
}

/** Fills the staging folder with all files that the package installs, and with the empty folders that it needs. */
export function stageContents(
  stage: string,
  root: string,
  releases: readonly Release[],
  bundledPackages: readonly string[],
): void {
  cpSync(root, stage, { recursive: true, verbatimSymlinks: true });
  for (const folder of [
    dirname(EVENT_LOG_FILE),
    OWN_LOG_DIR,
    SIMULATED_FAULTS_DIR,
    NOTIFICATION_SCRIPTS_DIR,
  ]) {
    mkdirSync(join(stage, folder), { recursive: true });
  }
  for (const [pattern, folder] of COPIES) {
    for (const path of globSync(pattern, { cwd: PROJECT })) {
      cpSync(join(PROJECT, path), join(stage, folder, basename(path)), { recursive: true });
    }
  }
  stageHooks(stage, 'ganeti-hook', NODE_HOOKS);
  stageHooks(stage, 'instance-hook', INSTANCE_START_GATE_HOOKS);
  stageHooks(stage, 'recreate-hook', [RECREATE_DISKS_HOOK]);
  linkHooks(stage);
  // No administrator must have to enable these: a node that lacks one gives no sign of that until it is too late.
  mkdirSync(join(stage, UNITS, 'multi-user.target.wants'), { recursive: true });
  for (const unit of ENABLED_UNITS) {
    symlinkSync(`../${unit}`, join(stage, UNITS, 'multi-user.target.wants', unit));
  }
  stageDocumentation(stage);
  const [newest] = releases;
  if (newest === undefined) throw new Error('CHANGELOG.md has no release; nothing was packaged.');
  const date = new Date(newest.epoch * 1000).toISOString().slice(0, 10);
  const files: readonly (readonly [string, string | Buffer])[] = [
    ...manPages({ version: newest.version, date }),
    ['usr/share/bash-completion/completions/gnt-ha', bashCompletion()],
    ['usr/share/fish/vendor_completions.d/gnt-ha.fish', source('../completion/gnt-ha.fish')],
    ['usr/share/zsh/vendor-completions/_gnt-ha', source('../completion/_gnt-ha')],
    [DAEMON_UTIL_HOOK_PATH, source('../../agents/hooks/daemon-util-hook')],
    [SETUP_EXAMPLE_FILE, exampleFile()],
    [SCHEMA_FILE, jsonSchema()],
    ['etc/apt/apt.conf.d/52ganeti-ha', source('unattended-upgrades.conf')],
    ['etc/cron.d/ganeti-ha-notify', source('cron')],
    ['etc/logrotate.d/ganeti-ha', source('logrotate')],
    ['etc/needrestart/conf.d/ganeti-ha.conf', source('needrestart.conf')],
    ['usr/lib/sysusers.d/ganeti-ha.conf', source('sysusers.conf')],
    ['usr/lib/tmpfiles.d/ganeti-ha.conf', source('tmpfiles.conf')],
    ...[...ENABLED_UNITS, ...OTHER_UNITS].map((unit) => [`${UNITS}/${unit}`, source(unit)] as const),
    ...DROP_INS.map(
      ([unit, file]) => [`${UNITS}/${unit}.d/ganeti-ha-${file}`, source(`../drop-ins/${file}`)] as const,
    ),
    ['usr/share/lintian/overrides/ganeti-ha', source('lintian-overrides')],
    [`${DOC}/copyright`, source('copyright')],
    [`${DOC}/changelog.gz`, compressed(debianChangelog(releases))],
    [SBOM_FILE, billOfMaterials(newest.version, bundledPackages)],
    [`${DOC}/third-party.txt.gz`, compressed(thirdPartyLicences(bundledPackages))],
  ];
  for (const [path, content] of files) {
    mkdirSync(dirname(join(stage, path)), { recursive: true });
    writeFileSync(join(stage, path), content, { mode: 0o644 });
  }
}

function manPages(edition: Edition): [string, Buffer][] {
  const agents = AGENTS.map((agent): [string, Buffer] => [
    `usr/share/man/man7/ocf_ganeti_${agent.name}.7.gz`,
    compressed(agentPage(agent, edition)),
  ]);
  return [
    ...agents,
    ['usr/share/man/man8/fence_ganeti.8.gz', compressed(fencePage(edition))],
    ['usr/share/man/man8/fence_ganeti_wait.8.gz', compressed(fenceWaitPage(edition))],
    ['usr/share/man/man8/ganeti-maintd.8.gz', compressed(maintdPage(edition))],
    ['usr/share/man/man8/gnt-ha.8.gz', compressed(gntHaPage(edition))],
  ];
}

/** Like `gzip -9n`, without name and time. So two builds give the same file. */
function compressed(text: string): Buffer {
  return gzipSync(text, { level: 9 });
}

function source(name: string): Buffer {
  return readFileSync(join(import.meta.dirname, name));
}
