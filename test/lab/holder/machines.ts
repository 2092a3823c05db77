// Hosts that are virtual machines of Vagrant. The provider switches their power, and nftables cuts their
// network.

import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import {
  appendFileSync,
  existsSync,
  mkdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { runCommand, userEnvironment } from '../command.ts';
import { bmcAddress, hostAddress } from '../network.ts';
import { type LabPaths, vagrantDir } from '../paths.ts';
import type { Link } from './messages.ts';
import { HostBackend } from './power.ts';

/**
 * The power commands of each provider, where ID stands for the machine. They bypass `vagrant`, which takes
 * seconds to start, because a BMC must answer within one second.
 */
const PROVIDERS = {
  libvirt: {
    tool: 'virsh -c qemu:///system',
    running: 'list --uuid',
    start: 'start ID',
    stop: 'destroy ID',
    freeze: 'suspend ID',
    thaw: 'resume ID',
  },
  virtualbox: {
    tool: 'VBoxManage',
    running: 'list runningvms',
    start: 'startvm ID --type headless',
    stop: 'controlvm ID poweroff',
    freeze: 'controlvm ID pause',
    thaw: 'controlvm ID resume',
  },
} as const;

type Verb = Exclude<keyof typeof PROVIDERS.libvirt, 'tool'>;

interface Machine {
  readonly id: string;
  command(verb: Verb): readonly string[];
}

/** Returns the virtual machine of a host, or undefined if Vagrant has none. */
export function findMachine(host: string): Machine | undefined {
  for (const [name, provider] of Object.entries(PROVIDERS)) {
    const file = join(vagrantDir, '.vagrant', 'machines', host, name, 'id');
    if (!existsSync(file)) continue;

    const id = readFileSync(file, 'utf8').trim();
    return { id, command: (verb) => `${provider.tool} ${provider[verb].replace('ID', id)}`.split(' ') };
  }
  return undefined;
}

/** The options for ssh. Host keys are not checked, because Ganeti replaces them. */
const SSH_OPTIONS = [
  'StrictHostKeyChecking=no',
  'UserKnownHostsFile=/dev/null',
  'LogLevel=ERROR',
  'BatchMode=yes',
  'IdentitiesOnly=yes',
  'ConnectTimeout=20',
  'ServerAliveInterval=15',
].flatMap((option) => ['-o', option]);

/**
 * Returns the command line that runs `argv` in a machine. It shares the holder's connection, if there is one.
 */
export function sshCommand(
  paths: LabPaths,
  host: string,
  argv: readonly string[],
  ...options: string[]
): string[] {
  const quoted = argv.map((word) => `'${word.replaceAll("'", `'\\''`)}'`);
  // The path of a unix socket may have 107 bytes. Relative names always fit.
  const ssh = ['env', '-C', paths.run, 'ssh', '-F', 'none', '-i', 'seed/adminkey', '-S', `${host}.ssh`];
  return [...ssh, ...SSH_OPTIONS, ...options, `root@${hostAddress(host)}`, ...quoted];
}

/** Drops the packets of both networks silently, except those of this computer. */
const CUT = `table netdev lab {
  chain in {
    type filter hook ingress devices = { cluster0, replication0 } priority 0
    ip saddr != ${bmcAddress} drop
  }
  chain out {
    type filter hook egress devices = { cluster0, replication0 } priority 0
    ip daddr != ${bmcAddress} drop
  }
}
`;

export class Machines extends HostBackend {
  readonly bmcPrefix = [];
  readonly #off = new Set<string>();
  readonly #connections = new Map<string, ChildProcess>();

  async prepare(): Promise<void> {
    for (const host of this.config().hosts) void this.#follow(host);
  }

  isOn(host: string): boolean {
    return !this.#off.has(host);
  }

  async setFrozen(host: string, isFrozen: boolean): Promise<void> {
    await this.#runProvider(host, isFrozen ? 'freeze' : 'thaw');
  }

  protected async start(host: string): Promise<void> {
    await this.#runProvider(host, 'start');
  }

  protected async stop(host: string): Promise<void> {
    await this.#runProvider(host, 'stop');
    this.#connections.get(host)?.kill();
  }

  protected async setLink(host: string, link: Link): Promise<void> {
    if (link === 'no-carrier') throw new Error('only the lab in namespaces can take the carrier away');

    const input = link === 'cut' ? CUT : 'delete table netdev lab\n';
    await runCommand(sshCommand(this.paths, host, ['nft', '-f', '-']), { input });
  }

  async #runProvider(host: string, verb: Verb): Promise<void> {
    const machine = findMachine(host);
    if (machine === undefined) throw new Error(`Vagrant has no machine ${host}`);

    await runCommand(machine.command(verb), { env: userEnvironment() });
    this.#readPower(host);
  }

  /**
   * Updates a machine's power state from the provider, and keeps the last state if that fails. The query is
   * synchronous, so that an old answer cannot overwrite a newer one.
   */
  #readPower(host: string): void {
    const machine = findMachine(host);
    const [program = 'true', ...args] = machine?.command('running') ?? [];
    const { status, stdout } = spawnSync(program, args, { encoding: 'utf8', timeout: 10_000 });
    if (status !== 0) return;

    if (machine !== undefined && stdout.includes(machine.id)) {
      this.#off.delete(host);
    } else {
      this.#off.add(host);
    }
  }

  /** Stays connected to a machine. Vagrant, or the machine itself, may also switch the power. */
  async #follow(host: string): Promise<never> {
    for (;;) {
      this.#readPower(host);
      if (this.isOn(host)) await this.#mirror(host);
      await sleep(2_000);
    }
  }

  /** Receives logs and jobs from machine/mirror.py, until the connection ends. */
  async #mirror(host: string): Promise<void> {
    rmSync(join(this.paths.run, `${host}.ssh`), { force: true });
    const [program = '', ...args] = sshCommand(this.paths, host, ['/etc/lab/mirror.py'], '-M');
    const ssh = spawn(program, args, { stdio: ['pipe', 'pipe', 'inherit'] });
    this.#connections.set(host, ssh);

    ssh.stdin.on('error', () => undefined);
    createInterface({ input: ssh.stdout }).on('line', (line) => {
      if (line === 'ready') {
        ssh.stdin.write(`${Date.now() / 1000}\n`);
      } else {
        this.#store(host, line);
      }
    });

    await once(ssh, 'close');
  }

  /** Puts the file where a host in namespaces has it. `resolve` keeps the path below that folder. */
  #store(host: string, line: string): void {
    const [path = '', offset, base64] = line.split(' ');
    if (base64 === undefined) return;

    const file =
      path === '/lab/timeline'
        ? join(this.paths.shared, host, 'timeline')
        : join(this.paths.disks, host, 'upper', resolve('/', path));
    mkdirSync(dirname(file), { recursive: true });

    if (offset === '0') {
      const temporary = join(this.paths.run, 'mirrored');
      writeFileSync(temporary, base64, 'base64');
      renameSync(temporary, file);
    } else {
      appendFileSync(file, base64, 'base64');
    }
  }
}
