// A running lab: power, network and commands of its hosts, and the state of its clusters.

import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { isVagrant, measureOverload, TIMEOUT_FACTOR } from './backend.ts';
import { CommandFailed, type CommandResult, plainEnvironment, runCommand } from './command.ts';
import { askHolder, findHostInitPid } from './holder/client.ts';
import { sshCommand } from './holder/machines.ts';
import type { BmcState, HolderStatus, LabConfig } from './holder/messages.ts';
import { answeringMasters, queryLuxid } from './luxi.ts';
import { shortName } from './network.ts';
import type { LabPaths } from './paths.ts';
import { type NotYet, WaitTimeout, waitFor } from './wait.ts';

export interface ExecOptions {
  /** The time after which the command and its process group are killed. Default: 30 s. */
  readonly timeoutMs?: number;
  /** Whether to throw `CommandFailed` if the exit code is not 0. Default: true. */
  readonly check?: boolean;
  readonly input?: string;
  readonly env?: Readonly<Record<string, string>>;
}

/** A node as Ganeti sees it. These fields need no answer from the node. */
export interface GanetiNode {
  readonly name: string;
  /** The node's role: master, candidate, regular, drained or offline. */
  readonly role: string;
}

/**
 * A job in Ganeti's queue. Times are in seconds since the epoch, and undefined until the job reaches that
 * stage.
 */
export interface GanetiJob {
  readonly id: string;
  readonly status: string;
  /** The summary that `gnt-job list` prints, such as "NODE_SET_PARAMS(h3.lab.test)". */
  readonly summary: string;
  readonly received: number | undefined;
  readonly started: number | undefined;
  readonly ended: number | undefined;
}

/**
 * A script that runs a command in the host's cgroup, so that any process it leaves behind freezes with the
 * host. If the host is already frozen, the command stays outside the cgroup and can inspect the host. nsenter
 * cannot do this alone: a process inside the host's cgroup namespace may not move one that is outside.
 *
 * The shell forks into the host's pid namespace in place of nsenter, which stops itself when its child is
 * stopped. systemd stops all processes for a moment during a shutdown, and the host would then wait for
 * nsenter for ever.
 */
const JOIN_HOST = `(read frozen </sys/fs/cgroup/cgroup.freeze
[ "$frozen" = 1 ] || echo 0 >/sys/fs/cgroup/init.scope/cgroup.procs
exec nsenter -t 1 -C -- "$@")
exit`;

/** A handle for controlling and querying the lab in one folder. */
export class Lab {
  readonly paths: LabPaths;

  constructor(paths: LabPaths) {
    this.paths = paths;
  }

  /** The host names (h1, h2, ...), or an empty list if there is no lab. */
  get hosts(): readonly string[] {
    return this.#readConfig()?.hosts ?? [];
  }

  get hasRealGuests(): boolean {
    return this.#readConfig()?.realGuests ?? false;
  }

  get hasBlockStorage(): boolean {
    return isVagrant || (this.#readConfig()?.blockStorage ?? false);
  }

  /** The lab's real shared storage, or undefined if its hosts share a plain folder. */
  get storage(): LabConfig['storage'] {
    return this.#readConfig()?.storage;
  }

  #readConfig(): LabConfig | undefined {
    const file = join(this.paths.run, 'config.json');
    return existsSync(file) ? (JSON.parse(readFileSync(file, 'utf8')) as LabConfig) : undefined;
  }

  async status(): Promise<HolderStatus> {
    return (await askHolder(this.paths, { op: 'status' })).status;
  }

  async isOn(host: string): Promise<boolean> {
    return (await this.status()).hosts[host]?.on ?? false;
  }

  async hostsOn(): Promise<readonly string[]> {
    const { hosts } = await this.status();
    return this.hosts.filter((host) => hosts[host]?.on);
  }

  /** Cuts the power. No peer sees a connection close. Returns false if the host was off. */
  async kill(host: string): Promise<boolean> {
    return (await askHolder(this.paths, { op: 'kill', host })).changed;
  }

  /** Switches the power on. The disk is kept. Does not wait for the host's services. */
  async boot(host: string): Promise<boolean> {
    const { changed } = await askHolder(this.paths, { op: 'boot', host });

    // Before these targets are reached, systemd may still empty /tmp, and the host has no address.
    const basics = ['systemctl', 'start', 'basic.target', 'network-online.target'];
    await this.waitFor(`the boot of ${host}`, () => this.exec(host, basics), 60_000);
    return changed;
  }

  /** Runs `systemctl poweroff`, and waits until the host is off. Returns false if it was off. */
  async shutdown(host: string): Promise<boolean> {
    if (!(await this.isOn(host))) return false;

    // The shutdown may end the command before it answers.
    await this.exec(host, ['systemctl', 'poweroff'], { check: false });
    return await this.waitFor(`${host} shut down`, async () => !(await this.isOn(host)), 180_000);
  }

  /** Cuts the host off the network. The host still sees its link as up, unless `carrier` is true. */
  async cut(host: string, options: { readonly carrier?: boolean } = {}): Promise<boolean> {
    return (await askHolder(this.paths, { op: 'cut', host, carrier: options.carrier ?? false })).changed;
  }

  /** Reconnects a host after `cut`. Returns false if it was off or already connected. */
  async heal(host: string): Promise<boolean> {
    return (await askHolder(this.paths, { op: 'heal', host })).changed;
  }

  /** Stops every process of a host, like a hung host. `thaw` continues them. */
  async freeze(host: string): Promise<void> {
    await askHolder(this.paths, { op: 'freeze', host });
  }

  async thaw(host: string): Promise<void> {
    await askHolder(this.paths, { op: 'thaw', host });
  }

  /** Changes the simulated faults of the BMCs. Omitted settings keep their values. */
  async setBmcState(settings: Partial<BmcState>): Promise<void> {
    await askHolder(this.paths, { op: 'bmc', ...settings });
  }

  /** Returns the command line that runs `argv` in a host. Throws if the host is off. */
  async enterCommand(host: string, argv: readonly string[], hasTerminal = false): Promise<readonly string[]> {
    if (isVagrant && (await this.isOn(host))) {
      return sshCommand(this.paths, host, argv, hasTerminal ? '-t' : '-T');
    }

    const init = await findHostInitPid(this.paths, host);
    if (init === undefined) throw new Error(`${host} is off: nothing was run there`);

    const namespaces = ['--mount', '--uts', '--ipc', '--net', '--pid'];
    return [
      'nsenter',
      '-t',
      String(init),
      ...namespaces,
      '--no-fork',
      '--',
      'sh',
      '-c',
      JOIN_HOST,
      'sh',
      ...argv,
    ];
  }

  /**
   * Runs a command in a host. A string is run as a bash script. After the time limit the command is also
   * killed inside the host.
   */
  async exec(
    host: string,
    command: string | readonly string[],
    options: ExecOptions = {},
  ): Promise<CommandResult> {
    const { check = true, input, env = {} } = options;
    const timeoutMs = (options.timeoutMs ?? 30_000) * TIMEOUT_FACTOR * (check ? measureOverload() : 1);

    const variables = Object.entries({ ...plainEnvironment, ...env }).map((pair) => pair.join('='));
    const argv = typeof command === 'string' ? ['bash', '-c', command] : command;
    const limit = ['timeout', '-k', '1', (timeoutMs / 1000).toFixed(3)];
    const commandLine = await this.enterCommand(host, ['env', ...variables, ...limit, ...argv]);

    const result = await runCommand(commandLine, {
      timeoutMs: timeoutMs + 5_000,
      check: false,
      ...(input === undefined ? {} : { input }),
    });

    // timeout(1) exits with 124 after SIGTERM, and with 137 after SIGKILL.
    const isLate = result.durationMs >= timeoutMs && [124, 137].includes(result.code);
    const final: CommandResult = { ...result, timedOut: result.timedOut || isLate };
    if (check && (final.code !== 0 || final.timedOut)) throw new CommandFailed([`${host}:`, ...argv], final);

    return final;
  }

  /** Polls like `waitFor` in wait.ts, and saves evidence before it throws `WaitTimeout`. */
  async waitFor<T>(
    description: string,
    question: () => Promise<T | NotYet | false | undefined> | T | NotYet | false | undefined,
    timeoutMs: number,
    intervalMs = 200,
  ): Promise<T> {
    try {
      return await waitFor(description, question, timeoutMs * TIMEOUT_FACTOR, intervalMs * TIMEOUT_FACTOR);
    } catch (error) {
      if (error instanceof WaitTimeout) {
        const { collectEvidence } = await import('./evidence.ts');
        const folder = await collectEvidence(this, description);
        error.message += `; evidence in ${folder}`;
      }
      throw error;
    }
  }

  /** Saves logs, event logs and states of all hosts. Returns the folder. */
  async collectEvidence(label: string): Promise<string> {
    const { collectEvidence } = await import('./evidence.ts');
    return await collectEvidence(this, label);
  }

  /** Returns the XML of crm_mon on `host`. Default: the first host that is on and connected. */
  async crmMon(host?: string): Promise<string> {
    const askedHost = host ?? (await this.reachableHost());
    const { stdout } = await this.exec(askedHost, ['crm_mon', '-1', '-r', '--output-as=xml'], {
      timeoutMs: 10_000,
    });
    return stdout;
  }

  /** Returns the nodes that are online in Pacemaker, sorted. */
  async membersOnline(host?: string): Promise<readonly string[]> {
    return parseOnlineNodes(await this.crmMon(host)).sort();
  }

  /**
   * Returns the host whose ssconf names it as master and whose luxid answers, or undefined unless there is
   * exactly one.
   */
  async ganetiMaster(): Promise<string | undefined> {
    const masters = await answeringMasters(this);
    return masters.length === 1 ? masters[0] : undefined;
  }

  /** Returns Ganeti's nodes by short name, as `host` sees them. Default: the current master. */
  async gntNodeFlags(host?: string): Promise<ReadonlyMap<string, GanetiNode>> {
    const askedHost = host ?? (await this.ganetiMaster());
    if (askedHost === undefined) throw new Error('no Ganeti master answers');

    const rows = await queryLuxid<[string, string]>(this, askedHost, 'node', ['name', 'role']);
    return new Map(rows.map(([name, letter]) => [shortName(name), { name, role: ROLES[letter] ?? letter }]));
  }

  /** Returns Ganeti's job queue as `host` sees it, oldest job first. Default: the current master. */
  async gntJobs(host?: string): Promise<readonly GanetiJob[]> {
    const askedHost = host ?? (await this.ganetiMaster());
    if (askedHost === undefined) throw new Error('no Ganeti master answers');

    const fields = ['id', 'status', 'summary', 'received_ts', 'start_ts', 'end_ts'];
    const rows = await queryLuxid<JobRow>(this, askedHost, 'job', fields);
    return rows.map(([id, status, summary, received, started, ended]) => ({
      id: String(id),
      status: status ?? '',
      summary: summary?.join() ?? '',
      received: toSeconds(received),
      started: toSeconds(started),
      ended: toSeconds(ended),
    }));
  }

  /** Returns the first host that is on and connected. Questions about the cluster go to this host. */
  async reachableHost(): Promise<string> {
    const { hosts } = await this.status();
    const host = this.hosts.find((name) => hosts[name]?.on && hosts[name].link === 'up');
    if (host === undefined) throw new Error('no host is on and connected');
    return host;
  }
}

/** Returns the nodes that are online in the XML output of crm_mon. */
export function parseOnlineNodes(crmMonXml: string): string[] {
  const matches = crmMonXml.matchAll(/<node name="([^"]+)" id="[^"]*" online="true"/g);
  return [...matches].map(([, name = '']) => name);
}

/** The role for each letter of `gnt-node list` (NR_* in Ganeti's lib/constants.py). */
const ROLES: Readonly<Record<string, string>> = {
  M: 'master',
  C: 'candidate',
  R: 'regular',
  D: 'drained',
  O: 'offline',
};

/** A job timestamp as seconds and microseconds, or null if the job has not reached that stage. */
type Time = readonly [number, number] | null;

/** One row of a job query. A job that is archived during the query has only its ID. */
type JobRow = readonly [id: number, status: string | null, summary: string[] | null, Time, Time, Time];

function toSeconds(time: Time): number | undefined {
  return time === null ? undefined : time[0] + time[1] / 1e6;
}
