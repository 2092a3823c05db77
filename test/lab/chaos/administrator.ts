// Who does the chores of `npm run chaos`. Prints each command, and remembers what was stopped.

import { errorMessageOf } from '../../../src/env/format.ts';
import type { Chaos } from './context.ts';
import type { Leave } from './harm.ts';

const UNITS = { cluster: 'corosync pacemaker', ganeti: 'ganeti' } as const;

type Service = keyof typeof UNITS;

const COMMAND_MS = 180_000;

/** An emulated guest on a busy machine. */
const BOOT_MS = 60_000;

export class Administrator {
  readonly chaos: Chaos;
  readonly leaves: Leave[] = [];
  readonly failedCommands: string[] = [];
  readonly stoppedGuests = new Set<string>();
  readonly #stoppedOn = { cluster: new Set<string>(), ganeti: new Set<string>() };
  readonly #frozen: ReadonlySet<string> | undefined;

  /** `frozen`: the hosts that hang. Undefined in a round without faults. */
  constructor(chaos: Chaos, frozen?: ReadonlySet<string>) {
    this.chaos = chaos;
    this.#frozen = frozen;
  }

  /** Returns whether the command succeeded. It never throws, because a host may go away at any moment. */
  async attempt(host: string, command: string, timeoutMs = COMMAND_MS): Promise<boolean> {
    const { lab, report } = this.chaos;
    if (this.#frozen?.has(host)) return false;
    report(`  ${host}# ${command}`);
    const { code, stdout, stderr } = await lab
      .exec(host, command, { check: false, timeoutMs })
      .catch((error) => ({ code: 1, stdout: '', stderr: errorMessageOf(error) }));
    const lastWords = `${stdout}\n${stderr}`.trim().split(/\n+/).slice(-3).join(' | ');
    if (code !== 0) report(`  ${host}: exit code ${code} of ${command}: ${lastWords}`);
    return code === 0;
  }

  /** Like `attempt`, for a command that must succeed unless there are faults. */
  async run(host: string, command: string): Promise<boolean> {
    const isDone = await this.attempt(host, command);
    if (!isDone) this.failedCommands.push(`${host}# ${command}`);
    return isDone;
  }

  async stop(host: string, service: Service): Promise<void> {
    this.#stoppedOn[service].add(host);
    await this.run(host, `systemctl stop ${UNITS[service]}`);
  }

  /** The watcher or Pacemaker may start a daemon at the same moment. So the end of the round judges the result. */
  async start(host: string, service: Service): Promise<void> {
    await this.attempt(host, `systemctl start ${UNITS[service]}`, 90_000);
  }

  async withStopped(host: string, service: Service, work: () => Promise<unknown>): Promise<void> {
    await this.stop(host, service);
    await work();
    await this.start(host, service);
  }

  /** A fault may have prevented the start, or delayed the stop until after it. */
  async startAgain(service: Service, hosts: readonly string[]): Promise<void> {
    const stopped = hosts.filter((host) => this.#stoppedOn[service].has(host));
    await Promise.all(stopped.map((host) => this.start(host, service)));
  }

  /** These guests may be away during the work. Without faults, one that was stopped must boot afterwards. */
  async withLeave(
    guests: readonly string[],
    kind: Leave['kind'],
    work: () => Promise<unknown>,
  ): Promise<void> {
    const fromSeconds = Date.now() / 1_000;
    await work();
    for (const guest of guests) {
      if (kind === 'stopped' && this.#frozen === undefined) {
        await this.chaos.client.waitUntilHeard(guest, { timeoutMs: BOOT_MS });
      }
      this.leaves.push({ guest, kind, fromSeconds, untilSeconds: Date.now() / 1_000 });
    }
  }
}
