// Runs the hosts in Linux namespaces. This module is loaded by the holder, inside the lab's own namespaces.

import { type ChildProcess, spawn } from 'node:child_process';
import { closeSync, existsSync, mkdirSync, openSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { plainEnvironment, runCommand } from '../command.ts';
import { bmcAddress, guestNetwork, hostNumber } from '../network.ts';
import { baseRoot, type LabPaths, labSourceDir, mountPoint, overlayPath, projectDir } from '../paths.ts';
import { NFS_SERVER_ADDRESS, startNfsServer } from '../storage/nfs/nfs.ts';
import { removeCgroup } from './cgroups.ts';
import type { Link } from './messages.ts';
import { HostBackend } from './power.ts';
import { childrenOf, startedAt } from './processes.ts';

interface RunningHost {
  readonly unshare: ChildProcess;
  readonly init: number;
  readonly ended: Promise<void>;
}

/** A root with the lab's packages, because the machine may not have them. start.sh mounts it. */
const TOOLS_DIR = join(mountPoint, 'tools');

/** The switches from which `cut` disconnects a host: the networks of the cluster, the guests and DRBD. */
const DATA_SWITCHES = [
  { bridge: 'br0', port: 'p', device: 'eth0' },
  { bridge: 'br2', port: 'g', device: 'guest0' },
  { bridge: 'br3', port: 'm', device: 'mirror0' },
] as const;

/** All switches, including the one for the BMCs. */
const SWITCHES = [...DATA_SWITCHES, { bridge: 'br1', port: 'b', device: 'bmc0' }] as const;

/** The units that are masked in a lab without services. */
const SERVICES = ['corosync', 'pacemaker', 'ganeti'];

/**
 * The pause during a reboot, which stands in for the firmware. Without it, a peer might not notice the
 * reboot.
 */
const FIRMWARE_MS = 3_000;

export class Namespaces extends HostBackend {
  readonly bmcPrefix = ['chroot', TOOLS_DIR, 'env', '-C', '/mnt'];
  readonly #running = new Map<string, RunningHost>();
  readonly #cgroup: string;

  /** Creates the backend. Each host gets its own cgroup below the folder `cgroup`. */
  constructor(paths: LabPaths, cgroup: string) {
    super(paths);
    this.#cgroup = cgroup;
  }

  /** Creates the switches, which are bridges without uplink, and starts the file server of a lab with NFS. */
  async prepare(): Promise<void> {
    const settings = ['type', 'bridge', 'stp_state', '0', 'forward_delay', '0', 'mcast_snooping', '0'];
    await ip(['link', 'set', 'lo', 'up']);

    // Without an address of its own, a bridge would change it whenever a host goes.
    for (const [index, { bridge }] of SWITCHES.entries()) {
      await ip(['link', 'add', bridge, 'up', 'address', macAddress(index, 0), ...settings]);
    }
    await ip(['address', 'add', `${bmcAddress}/24`, 'dev', 'br1']);
    await ip(['address', 'add', `${guestNetwork.clientAddress}/24`, 'dev', 'br2']);

    // Without reverse path filtering, a guest would still be heard through the port of a host that is cut
    // off.
    for (const device of ['all', 'default']) {
      writeFileSync(`/proc/sys/net/ipv4/conf/${device}/rp_filter`, '1');
    }

    await runCommand(['mount', '--bind', this.paths.bmc, join(TOOLS_DIR, 'mnt')]);

    const { storage, layers } = this.config();
    if (storage === 'nfs3' || storage === 'nfs4') {
      await ip(['address', 'add', `${NFS_SERVER_ADDRESS}/24`, 'dev', 'br3']);
      await ip(['link', 'set', 'br3', 'gso_max_segs', '1']);
      startNfsServer(this.paths, layers.h1 ?? []);
    }
  }

  isOn(host: string): boolean {
    return this.#running.has(host);
  }

  async setFrozen(host: string, isFrozen: boolean): Promise<void> {
    writeFileSync(join(this.#cgroup, host, 'cgroup.freeze'), isFrozen ? '1' : '0');
  }

  protected override pid(host: string): number {
    return this.#running.get(host)?.init ?? 0;
  }

  protected async start(host: string): Promise<void> {
    const { layers, services } = this.config();
    for (const part of ['upper', 'work']) mkdirSync(join(this.paths.disks, host, part), { recursive: true });
    mkdirSync(join(this.paths.shared, host), { recursive: true });

    const cgroup = join(this.#cgroup, host);
    await removeCgroup(cgroup);
    mkdirSync(cgroup, { recursive: true });

    const masks = services ? [] : SERVICES.map((name) => `systemd.mask=${name}.service`);
    const running = await this.#spawnHost(host, ['--log-target=journal', ...masks], {
      ...plainEnvironment,
      LAB_BASE: baseRoot(),
      LAB_MOUNT: mountPoint,
      LAB_LAYERS: (layers[host] ?? []).map(overlayPath).join(':'),
      LAB_DISK: overlayPath(join(this.paths.disks, host)),
      LAB_PROVISION: join(this.paths.run, 'provision', host),
      LAB_SHARED: join(this.paths.shared, host),
      LAB_HIDE: `${projectDir}\n${this.paths.dir}`,
      LAB_CGROUP: cgroup,
    });
    this.#running.set(host, running);
    await plugIn(host, running.init);

    // The machine's own systemd has this socket, too. Only the new root has the other file.
    const root = `/proc/${running.init}/root`;
    const hasSystemd = () =>
      existsSync(`${root}/etc/lab/provisioned`) && existsSync(`${root}/run/systemd/private`);
    while (this.isOn(host) && !hasSystemd()) await sleep(20);
    if (!this.isOn(host)) {
      throw new Error(`${host} ended while booting: see ${host}.console in ${this.paths.run}`);
    }
  }

  /**
   * Kills the host's init, which ends every process in its pid namespace. The network is cut first, because
   * the kernel closes the TCP connections, and no peer sees that after a real power cut.
   */
  protected async stop(host: string): Promise<void> {
    const running = this.#running.get(host);
    if (running === undefined) return;

    // A host that switches itself off at this moment has no ports any more.
    await setPorts(host, 'cut').catch(() => undefined);
    if (startedAt(running.init) !== undefined) process.kill(running.init, 'SIGKILL');
    await running.ended;
  }

  protected async setLink(host: string, link: Link): Promise<void> {
    await setPorts(host, link);
  }

  /** Boots a host after the firmware pause, unless its BMC has cut the power meanwhile. */
  async #reboot(host: string): Promise<void> {
    await sleep(FIRMWARE_MS);
    if (this.hasPower(host)) await this.boot(host);
  }

  async #spawnHost(host: string, args: readonly string[], env: Record<string, string>): Promise<RunningHost> {
    const console = openSync(join(this.paths.run, `${host}.console`), 'a');
    const boot = join(labSourceDir, 'host', 'boot.sh');
    const namespaces = ['--mount', '--uts', '--ipc', '--net', '--pid', '--fork', '--kill-child'];
    const unshare = spawn('unshare', [...namespaces, '--', 'bash', boot, ...args], {
      cwd: '/',
      env,
      stdio: ['ignore', console, console],
    });
    closeSync(console);

    const ended = new Promise<void>((resolve, reject) => {
      unshare.once('error', reject);
      unshare.once('exit', (_code, signal) => {
        // After reboot(2) in a pid namespace its init ends with SIGHUP, and after a power-off with SIGINT.
        // unshare passes the signal on.
        if (this.withoutBmc.includes(host)) {
          this.note(host, 'power-off', 'without-bmc');
        } else if (signal === 'SIGHUP' || signal === 'SIGINT') {
          this.note(host, 'power-off', 'by-itself');
        }

        if (signal === 'SIGHUP') {
          this.#reboot(host).catch((error: unknown) => this.note(host, 'no-boot', String(error)));
        }

        // Delete the veth pairs however the host ended. They outlive its network namespace for a while, and
        // the next boot needs their names.
        Promise.all(SWITCHES.map(({ port }) => ip(['link', 'del', `${port}-${host}`], false)))
          .finally(() => this.#running.delete(host))
          .then(() => resolve(), reject);
      });
    });
    ended.catch(() => undefined);

    const deadlineMs = Date.now() + 10_000;
    while (unshare.exitCode === null && Date.now() < deadlineMs) {
      const init = unshare.pid === undefined ? undefined : childrenOf(unshare.pid)[0];
      if (init !== undefined) return { unshare, init, ended };
      await sleep(5);
    }

    unshare.kill('SIGKILL');
    throw new Error(`${host} got no init: see ${host}.console in ${this.paths.run}`);
  }
}

async function plugIn(host: string, init: number): Promise<void> {
  for (const [index, { bridge, port, device }] of SWITCHES.entries()) {
    const peer = ['peer', 'name', device, 'address', macAddress(index, hostNumber(host)), 'netns', `${init}`];
    await ip(['link', 'add', `${port}-${host}`, 'master', bridge, 'up', 'type', 'veth', ...peer]);
  }
}

/** Sets the state of a host's data ports. A port that is detached from its bridge drops packets silently. */
async function setPorts(host: string, link: Link): Promise<void> {
  await Promise.all(
    DATA_SWITCHES.map(({ bridge, port }) => {
      const settings = { up: ['master', bridge, 'up'], cut: ['nomaster'], 'no-carrier': ['down'] };
      return ip(['link', 'set', `${port}-${host}`, ...settings[link]]);
    }),
  );
}

function macAddress(network: number, host: number): string {
  return `02:00:00:00:0${network}:0${host}`;
}

async function ip(args: readonly string[], mustSucceed = true): Promise<void> {
  await runCommand(['chroot', TOOLS_DIR, 'ip', ...args], { check: mustSucceed, timeoutMs: 10_000 });
}
