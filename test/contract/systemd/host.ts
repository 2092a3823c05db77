// Controls the systemd that boot.sh has started. It has Ganeti's units, but scripts stand for the daemons.

import { execFileSync } from 'node:child_process';
import { chmodSync, copyFileSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { GANETI_DATA_DIR, GANETI_RUN_DIR } from '../../../src/env/paths.ts';

export const SERVICES = ['ganeti-wconfd', 'ganeti-luxid', 'ganeti-rapi'] as const;
export type Service = (typeof SERVICES)[number];
const POLL_MS = 10;
const WAIT_LIMIT_MS = 15_000;

export function systemctl(...args: readonly string[]): string {
  return execFileSync('systemctl', args, { encoding: 'utf8', stdio: 'pipe', timeout: WAIT_LIMIT_MS }).trim();
}

/** Enables Ganeti's units, creates empty configuration files, and replaces the daemons with scripts. */
export function installGaneti(): void {
  mkdirSync(GANETI_DATA_DIR, { recursive: true });
  for (const file of ['config.data', 'rapi.pem']) writeFileSync(join(GANETI_DATA_DIR, file), '');
  // A start of the master role waits for the master IP. Every host has this address.
  writeFileSync(join(GANETI_DATA_DIR, 'ssconf_master_ip'), '127.0.0.1\n');
  mkdirSync(GANETI_RUN_DIR, { recursive: true });
  // The daemons run as several users, and Ganeti's ensure-dirs does not run here to set the permissions.
  // The folder's group is also what tells Ganeti's processes from those of other users.
  execFileSync('chgrp', ['gnt-daemons', GANETI_RUN_DIR]);
  chmodSync(GANETI_RUN_DIR, 0o775);
  for (const name of SERVICES) {
    // Debian installs a link here. Without this, the copy would overwrite the file that it points to.
    rmSync(`/usr/sbin/${name}`, { force: true });
    copyFileSync(join(import.meta.dirname, 'daemon'), `/usr/sbin/${name}`);
  }
  systemctl('enable', ...SERVICES);
}

/**
 * Restarts units like an administrator. systemd allows only five starts in ten seconds, also for units that these
 * depend on. `reset-failed` clears that count.
 */
export function restart(...units: readonly string[]): void {
  systemctl('reset-failed');
  systemctl('restart', ...units);
}

/** Kills the daemon and waits until systemd has started it again. */
export async function crash(name: Service): Promise<void> {
  const oldPid = mainPid(name);
  systemctl('reset-failed');
  process.kill(oldPid, 'SIGKILL');
  await until(`${name} to be started again`, () => ![0, oldPid].includes(mainPid(name)));
}

/** Returns the arguments of the running daemon, joined with `|`. Waits until systemd has really started it. */
export async function argumentsOf(name: Service): Promise<string> {
  let words: readonly string[] = [];
  await until(`${name} to be there`, () => {
    words = wordsOf(mainPid(name));
    // The daemon is a script, so the first word is its interpreter.
    return words[1] === `/usr/sbin/${name}`;
  });
  return words.slice(2).join('|');
}

function mainPid(name: Service): number {
  return Number(systemctl('show', '--property=MainPID', '--value', name));
}

function wordsOf(pid: number): readonly string[] {
  try {
    return readFileSync(`/proc/${pid}/cmdline`, 'utf8').replace(/\0$/, '').split('\0');
  } catch {
    return [];
  }
}

async function until(description: string, isSo: () => boolean): Promise<void> {
  const deadlineMs = performance.now() + WAIT_LIMIT_MS;
  while (!isSo()) {
    if (performance.now() > deadlineMs) {
      throw new Error(`waited ${WAIT_LIMIT_MS} ms in vain for ${description}`);
    }
    await sleep(POLL_MS);
  }
}
