// Causes the node faults that diagnose scripts report, and waits for the cluster's reaction.

import assert from 'node:assert/strict';
import { type Lab, NotYet } from '../lab.ts';
import { bmcAddress, bmcLogin, bmcPort, fullName } from '../network.ts';

export const DIAGNOSE_DIR = '/etc/ganeti/node-diagnose-commands';

const SHIPPED_DIR = '/usr/share/ganeti-ha/node-diagnose-commands';

/**
 * How long to wait for the reaction to a fault. A fault is seen within a minute, and must last for another.
 */
export const FAULT_TIMEOUT_MS = 300_000;

/** Installs an executable file on a host, creating its folder if necessary. */
export async function putScript(lab: Lab, host: string, path: string, text: string): Promise<void> {
  await lab.exec(host, ['install', '-D', '-m', '755', '/dev/null', path]);
  await lab.exec(host, ['tee', path], { input: text });
}

/** Installs a diagnose script that reports the given fault. */
export async function reportFault(lab: Lab, host: string, fault: object): Promise<void> {
  const script = `#!/bin/sh\necho noise >&2\ncat <<'END'\n${JSON.stringify(fault)}\nEND\n`;
  await putScript(lab, host, `${DIAGNOSE_DIR}/fault`, script);
}

/** Enables the diagnose script `uplink` on all hosts. */
export async function watchUplinks(lab: Lab): Promise<void> {
  for (const host of lab.hosts) {
    await lab.exec(host, `mkdir -p ${DIAGNOSE_DIR} && ln -s ${SHIPPED_DIR}/uplink ${DIAGNOSE_DIR}/`);
  }
}

/**
 * Installs the diagnose script `nfs`, extended to all file system types because the lab's storage is local.
 */
export async function watchStorage(lab: Lab): Promise<void> {
  for (const host of lab.hosts) {
    const { stdout } = await lab.exec(host, ['cat', `${SHIPPED_DIR}/nfs`]);
    await putScript(lab, host, `${DIAGNOSE_DIR}/nfs`, stdout.replace('|cifs)', '|[a-z0-9]+)'));
  }
}

const STORAGE = '/srv/ganeti/shared-file-storage';

const DEAD_SERVER = '/run/dead-mount.pid';

/** Covers the storage with a FUSE mount whose server never answers. Each new access waits, as on NFS. */
export async function loseStorage(lab: Lab, host: string): Promise<void> {
  const script = `[ -e /dev/fuse ] || mknod /dev/fuse c 10 229
    exec 3<>/dev/fuse
    mount -i -c -t fuse.glusterfs -o fd=3,rootmode=40000,user_id=0,group_id=0 dead ${STORAGE}
    setsid sh -c 'echo $$ >${DEAD_SERVER}; exec sleep 3600' </dev/null >/dev/null 2>&1 &`;
  await lab.exec(host, script);
}

/** Undoes `loseStorage`. A host that has its storage is left alone. */
export async function regainStorage(lab: Lab, host: string): Promise<void> {
  const script = `[ -e ${DEAD_SERVER} ] || exit 0
    umount -i -c -l ${STORAGE}; kill "$(cat ${DEAD_SERVER})"; rm ${DEAD_SERVER}`;
  await lab.exec(host, script);
}

/** Waits until the node has exactly one incident tag and that tag starts with `prefix`. Returns the tag. */
export async function waitForTag(lab: Lab, master: string, host: string, prefix: string): Promise<string> {
  return await lab.waitFor(
    `${host} tagged ${prefix}`,
    async () => {
      const tags = await listIncidentTags(lab, master, host);
      const [tag = '', ...otherTags] = tags;
      return tag.startsWith(prefix) && otherTags.length === 0 ? tag : new NotYet(tags.join(' '));
    },
    FAULT_TIMEOUT_MS,
    2_000,
  );
}

/** Returns the tags that the maintenance daemon has put on a node. */
export async function listIncidentTags(lab: Lab, master: string, host: string): Promise<readonly string[]> {
  const { stdout } = await lab.exec(master, ['gnt-node', 'list-tags', fullName(host)], { check: false });
  return stdout.split('\n').filter((tag) => tag.startsWith('maintd:'));
}

/** Returns the next master, when Pacemaker has finished its start. */
export async function waitForNextMaster(lab: Lab, old: string): Promise<string> {
  const find = async (): Promise<string | NotYet> => {
    for (const host of lab.hosts.filter((name) => name !== old)) {
      const { code } = await lab.exec(host, 'test -e /run/ganeti-ha/master.started', { check: false });
      if (code === 0) return host;
    }
    return new NotYet(`the master is ${old}`);
  };

  return await lab.waitFor('another master', find, FAULT_TIMEOUT_MS, 2_000);
}

export async function readCibConfiguration(lab: Lab, host: string): Promise<string> {
  return (await lab.exec(host, ['cibadmin', '--query', '--scope', 'configuration'])).stdout;
}

/**
 * Asserts that a filter on the daemon's jobs holds the job that `cause` triggers, while other jobs still run.
 */
export async function assertFilterHolds(
  lab: Lab,
  master: string,
  cause: () => Promise<unknown>,
): Promise<void> {
  const predicates = '--predicates=[["reason", ["=", "reason", "gnt:daemon:maintd"]]]';
  const filter = (await lab.exec(master, ['gnt-filter', 'add', '--action=PAUSE', predicates])).stdout.trim();
  await cause();

  const findQueued = async (): Promise<string | NotYet> =>
    (await lab.gntJobs(master)).find(({ status }) => status === 'queued')?.id ?? new NotYet('none');
  const id = await lab.waitFor('a job that is held', findQueued, FAULT_TIMEOUT_MS, 2_000);

  await lab.exec(master, ['gnt-debug', 'delay', '3'], { timeoutMs: 60_000 });
  assert.equal(await findQueued(), id, 'the job is still held');

  await lab.exec(master, ['gnt-filter', 'delete', filter]);
}

/**
 * A script that fills the host's /run, a tmpfs of its own. Like a growing log, it takes every block that
 * becomes free.
 */
export const FILL_RUN = `set -e
  mount -o remount,size=16m /run
  touch /tmp/filling
  setsid sh -c 'while [ -e /tmp/filling ]; do head -c 16m /dev/zero >>/run/filler; sleep 0.5; done
    rm /run/filler' </dev/null >/dev/null 2>&1 &`;

/** Returns the command with which a person switches a host off at its BMC. After `lab.kill`, the BMC says "on". */
export function formatSwitchOff(host: string): string {
  const login = `-U ${bmcLogin.user} -P ${bmcLogin.password}`;
  return `ipmitool -I lanplus -C 3 -H ${bmcAddress} -p ${bmcPort(host)} ${login} chassis power off`;
}
