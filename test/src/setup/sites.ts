// Three nodes whose files are real, and on which the part of setup runs that keeps its file and its secrets.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, utimesSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import {
  defineSetupCommand,
  flagsToConfigFileEdits,
  identifySetupCaller,
} from '../../../src/cli/setup-options.ts';
import type { Command, CommandOutcome, Env, Files } from '../../../src/env/env.ts';
import { createRealFiles } from '../../../src/env/real.ts';
import { collectLocalHostReport } from '../../../src/setup/observe.ts';
import type { HostReport, SetupFacts, SetupStep } from '../../../src/setup/rules/facts.ts';
import { planFileDistribution } from '../../../src/setup/rules/shared-files.ts';
import { loadSettings, type SetupSettings } from '../../../src/setup/settings.ts';
import { facts } from './rules/hosts.ts';

export const FIRST_LINE = '--fence ipmilan --bmc h1=b1,h2=b2,h3=b3 --user admin --password-file /root/bmc';

export class Site {
  master = 'h1';
  /** Offline in Ganeti. */
  down: readonly string[] = [];
  /** Pacemaker still has these nodes, and Ganeti has removed them. */
  removed: readonly string[] = [];
  /** Setup makes these nodes remote nodes. */
  remote: readonly string[] = [];
  tags: readonly string[] = [];
  /** What each node reports besides its files. */
  report: Partial<HostReport> = {};
  /** The output of programs, by their name. */
  outputs: Readonly<Record<string, string>> = {};
  readonly #folder = mkdtempSync(join(tmpdir(), 'ganeti-ha-site-'));

  constructor(t: TestContext) {
    t.after(() => rmSync(this.#folder, { recursive: true }));
    this.write('h1', '/root/bmc', 'first-secret\n');
  }

  #filesOf(node: string): Files {
    return createRealFiles(join(this.#folder, node.split('.')[0] ?? ''));
  }

  write(host: string, path: string, content: string | Buffer): void {
    assert.equal(this.#filesOf(host).write(path, '').kind, 'done');
    writeFileSync(join(this.#folder, host, path), content);
  }

  /** Writes a file that is older than every setup. */
  writeOld(host: string, path: string, text: string): void {
    this.write(host, path, text);
    utimesSync(join(this.#folder, host, path), 0, 0);
  }

  remove(host: string, path: string): void {
    this.#filesOf(host).remove(path);
  }

  read(host: string, path: string): string | undefined {
    const read = this.#filesOf(host).read(path);
    return read.kind === 'ok' ? read.value : undefined;
  }

  modeOf(host: string, path: string): number | undefined {
    const stat = this.#filesOf(host).stat(path);
    return stat.kind === 'file' ? stat.mode : undefined;
  }

  /** A real shell, with the paths of that node. */
  shell(node: string, line: string, input = ''): string {
    const root = join(this.#folder, node.split('.')[0] ?? '');
    return execFileSync('sh', ['-c', line.replaceAll(/\/etc\/|\/var\/lib\//g, `${root}$&`)], {
      encoding: 'utf8',
      input,
    });
  }

  /** Its clock stands still, and ssh is its only real program. */
  #envOf(host: string): Env {
    const run = async ({ program, args }: Command): Promise<CommandOutcome> => {
      const output = this.outputs[program];
      if (output !== undefined) return { kind: 'exited', code: 0, stdout: output, stderr: '', durationMs: 1 };
      if (program !== 'ssh') return { kind: 'not-found', program };
      const [node = ''] = /h\d\.lab\.test/.exec(args.join()) ?? [];
      const stdout = `Welcome${this.shell(node, args.at(-1) ?? '')}`;
      return { kind: 'exited', code: 0, stdout, stderr: '', durationMs: 1 };
    };
    const clock = { now: () => 1_000, monotonic: () => 0 };
    return { files: this.#filesOf(host), run, clock, vars: {}, host: { nodename: host } } as unknown as Env;
  }

  async observe(): Promise<SetupFacts> {
    const members = ['h1', 'h2', 'h3'];
    const reports = members
      .filter((host) => !this.removed.includes(host))
      .map(async (host) => [
        host,
        this.down.includes(host)
          ? undefined
          : { ...(await collectLocalHostReport(this.#envOf(host), '1')), members, ...this.report },
      ]);
    return {
      ...facts(Object.fromEntries(await Promise.all(reports))),
      tags: this.tags,
      self: `${this.master}.lab.test`,
    };
  }

  async #load(line: string): ReturnType<typeof loadSettings> {
    const words = line === '' ? [] : line.split(' ').map((word) => (word === "''" ? '' : word));
    const command = defineSetupCommand().exitOverride().parse(words, { from: 'user' });
    const env = this.#envOf(this.master);
    return await loadSettings(
      env,
      await this.observe(),
      flagsToConfigFileEdits(env, command.opts()),
      identifySetupCaller(command.opts()),
    );
  }

  async refusal(line = ''): Promise<string> {
    const settings = await this.#load(line);
    return settings.kind === 'failed' ? settings.message : assert.fail('it was accepted');
  }

  /** Carries out the steps for the files. */
  async setUp(line = ''): Promise<SetupSettings & ReturnType<typeof planFileDistribution>> {
    const settings = await this.#load(line);
    if (settings.kind === 'failed') assert.fail(settings.message);
    const observed = await this.observe();
    const remote = observed.nodes.filter(({ report }) => this.remote.includes(report?.hostname ?? ''));
    const plan = planFileDistribution(observed, settings, settings.entries.devices.length > 0, remote);
    for (const step of plan.steps) this.carryOut(step);
    return { ...settings, ...plan };
  }

  carryOut(step: SetupStep): void {
    const { master } = this;
    if ('file' in step) this.#filesOf(master).write(step.file, step.content, step.isSecret ? 0o600 : 0o644);
    for (const node of 'nodes' in step ? step.nodes : []) {
      if ('command' in step) this.shell(node, step.command, step.input);
      if ('copy' in step) {
        this.#filesOf(node).write(
          step.copy,
          this.read(master, step.copy) ?? '',
          this.modeOf(master, step.copy),
        );
      }
    }
  }
}
