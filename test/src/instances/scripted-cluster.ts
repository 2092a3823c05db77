// An idle cluster in which a test dictates the job queue and single answers of the nodes. The master is h1.

import assert from 'node:assert/strict';
import type { Env, HttpsPostRequest } from '../../../src/env/env.ts';
import { GANETI_DATA_DIR } from '../../../src/env/paths.ts';
import { type LuxiCall, withLuxi } from '../../../src/ganeti/luxi.ts';
import type { Opcode } from '../../../src/ganeti/opcodes.ts';
import type { QemuState } from '../../../src/ganeti/qmp.ts';
import type { NodeQueryContext } from '../../../src/instances/ask-nodes.ts';
import type { ObservedInstance } from '../../../src/instances/facts.ts';
import {
  type InstancesSnapshot,
  type ObserveInstancesRequest,
  observeInstances,
  type PacemakerMembership,
  toPacemakerMembership,
} from '../../../src/instances/observe.ts';
import { summarizeOpcode } from '../../simulator/ganeti/queue.ts';
import { SCENARIO_START_MS } from '../../simulator/world/process.ts';
import type { SimHost } from '../../simulator/world/world.ts';
import { clusterOf, type StateText, stateOf } from '../cluster/rules/small-snapshot.ts';
import { type IdleCluster, idleCluster } from '../idle-cluster.ts';

export const SHARED = { name: 'web', template: 'sharedfile', primary: 'h3' } as const;
export const MIRRORED = { ...SHARED, template: 'drbd', secondary: 'h2' } as const;

/** A second instance, which runs on the master and to which nothing happens. */
export const BYSTANDER = { name: 'db', template: 'sharedfile', primary: 'h1' } as const;

export const RUNNING = { status: 'running' };
export const PAUSED = { status: 'paused' };
export const SENDING = { status: 'running', migration: 'active' };
export const SENT = { status: 'postmigrate', migration: 'completed' };
export const RECEIVING = { status: 'inmigrate' };

export const FENCED = 'fenced fencing-proven';
export const LOST = 'lost gone-unfenced';

const CONFIG_FILE = `${GANETI_DATA_DIR}/config.data`;
export const JOB_SERIAL_FILE = `${GANETI_DATA_DIR}/queue/serial`;

/** Returns an opcode on the instance `web`. */
export function opcode(name: string, fields: object = {}): Opcode {
  return { OP_ID: `OP_${name}`, instance_name: 'web', ...fields };
}

/** Returns the field of an opcode that says who has submitted it. */
export function submittedBy(source: string, text = ''): object {
  return { reason: [[source, text, 0]] };
}

/** Returns the membership of a cluster with fencing, in which each node that is not named is a member. */
export function membershipWith(
  given: Readonly<Record<string, StateText>> = {},
  tags: readonly string[] = [],
): PacemakerMembership {
  const states = ['h1', 'h2', 'h3'].map((node) => stateOf(node, given[node] ?? 'member online'));
  return toPacemakerMembership(clusterOf(states), tags);
}

/** Starts three nodes without a domain. The default instances are `BYSTANDER` and `SHARED`. */
export async function scriptedCluster(
  description: Parameters<typeof idleCluster>[0] = {},
): Promise<ScriptedCluster> {
  return new ScriptedCluster(
    await idleCluster({ domain: '', instances: [BYSTANDER, SHARED], ...description }),
  );
}

/** A call to a noded. Its name is the node and the function or hook request, such as `h3 report-guests`. */
interface NodedCall {
  readonly name: string;
  readonly request: unknown;
  readonly timeoutMs: number;
}

type JobRow = Record<string, unknown>;

export class ScriptedCluster {
  readonly sim: IdleCluster;
  /** The master's disk. */
  readonly disk: SimHost['disk'];
  /** The actions to run just before a noded answers, by the name of the call. */
  readonly before = new Map<string, () => unknown>();
  /** The calls to nodeds during the last run. */
  calls: NodedCall[] = [];
  /** The messages that the last run has logged. */
  logged: string[] = [];
  /** The opcodes that the last run has submitted. They are never executed. */
  submitted: Opcode[] = [];
  /** The filters with which the last run has queried jobs, as JSON. */
  jobQueries: string[] = [];
  readonly #replies = new Map<string, readonly [isSuccess: boolean, payload: unknown]>();
  readonly #jobs: JobRow[] = [];
  /** The file that ganeti-ha gets when it reads config.data. */
  #configFile = CONFIG_FILE;

  constructor(sim: IdleCluster) {
    this.sim = sim;
    this.disk = sim.host('h1').disk;
  }

  get nowMs(): number {
    return SCENARIO_START_MS + this.sim.world.clock.now();
  }

  reply(call: string, payload: unknown): void {
    this.#replies.set(call, [true, payload]);
  }

  replyFromHook(call: string, output: string | object): void {
    const text = typeof output === 'string' ? output : JSON.stringify(output);
    this.reply(call, [['maintd-guests-post.d/ganeti-ha', 2, text]]);
  }

  fail(call: string): void {
    this.#replies.set(call, [false, 'no luck']);
  }

  /** Makes nodes fail to list their guests, without the wait for a timeout. */
  silence(...nodes: readonly string[]): void {
    for (const node of nodes) this.fail(`${node} instance_list`);
  }

  /** Makes a node report a process of `web` as its only guest. */
  setProcess(node: string, qemu: Partial<QemuState>): void {
    const guests = [{ name: 'web', pid: 7, hasRuntime: true, ...qemu }];
    this.reply(`${node} instance_list`, ['web']);
    this.replyFromHook(`${node} report-guests`, { guests, userDown: [], poweredOff: [] });
  }

  /** Makes a node report the states of its DRBD devices, in the order of their minors, and its state files. */
  setMirrors(node: string, devices: readonly string[], ...files: readonly object[]): void {
    const lines = [
      ...devices.map((states, minor) => ` ${minor}: ${states} C r-----`),
      ...files.map((file) => JSON.stringify(file)),
    ];
    this.replyFromHook(`${node} report-mirrors`, [...lines, 'complete'].join('\\n'));
  }

  /** Sets a field to one value, in the cluster's section of the master's config.data and wherever it occurs. */
  setConfigField(field: string, value: unknown): void {
    const config = JSON.parse(this.disk.read(CONFIG_FILE).value ?? '');
    config.cluster[field] = value;
    this.disk.put(
      CONFIG_FILE,
      JSON.stringify(config, (key, old) => (key === field ? value : old)),
    );
  }

  /** Makes config.data unreadable for ganeti-ha, while luxid keeps answering. */
  hideConfig(): void {
    this.#configFile = '/missing';
  }

  /** Renames an instance or a node in config.data, as if that had happened just after luxid's answer. */
  renameInConfig(name: string): void {
    const text = this.disk.read(CONFIG_FILE).value ?? '';
    this.#configFile = `/config-without-${name}`;
    this.disk.put(this.#configFile, text.replaceAll(`"${name}"`, '"renamed"'));
  }

  /** Gives a node a configuration in which it is the master, with a serial relative to that of h1. */
  forkConfig(node: string, { isH1Offline = false, serialLead = 0 } = {}): void {
    const config = JSON.parse(this.disk.read(CONFIG_FILE).value ?? '');
    config.cluster.master_node = `uuid-${node}`;
    config.serial_no += serialLead;
    Object.assign(config.nodes['uuid-h1'], { offline: isH1Offline, master_candidate: !isH1Offline });
    this.sim.host(node).disk.put(CONFIG_FILE, JSON.stringify(config));
  }

  /** Adds a job that was received, and unless unfinished also ended, at `atMs`. Returns its row in luxid. */
  addJob(op: Opcode, status: string, { atMs = this.nowMs, log = '' } = {}): JobRow {
    const time = [Math.floor(atMs / 1_000), (atMs % 1_000) * 1_000];
    const row = {
      id: this.#jobs.length + 1,
      status,
      ops: [op],
      opstatus: [status],
      oplog: [[[log]]],
      summary: [summarizeOpcode(op)],
      received_ts: time,
      end_ts: ['success', 'error'].includes(status) ? time : null,
    };
    this.#jobs.push(row);
    this.disk.put(JOB_SERIAL_FILE, `${row.id}\n`);
    return row;
  }

  /** Makes a job look as if its process had run on an earlier master. */
  orphanJob(id: number): void {
    const file = { ops: [{ status: 'running' }], livelock: '/run/ganeti/livelocks/gone' };
    this.disk.put(`${GANETI_DATA_DIR}/queue/job-${id}`, JSON.stringify(file));
  }

  /** Returns the names of the last run's calls that match a pattern, in order. */
  listCalls(pattern: RegExp): readonly string[] {
    return this.calls.map(({ name }) => name).filter((name) => pattern.test(name));
  }

  findCall(name: string): NodedCall | undefined {
    return this.calls.find((call) => call.name === name);
  }

  /** Runs code on the master. Only `call` shows the scripted jobs; other connections to luxid do not. */
  run<T>(code: (env: Env, call: LuxiCall) => Promise<T>): Promise<T> {
    this.calls = [];
    this.logged = [];
    this.submitted = [];
    this.jobQueries = [];

    return this.sim.on('h1', async (simulated) => {
      const { files } = simulated;
      const redirect = (path: string) => (path === CONFIG_FILE ? this.#configFile : path);
      const env: Env = {
        ...simulated,
        files: {
          ...files,
          read: (path, maxBytes) => files.read(redirect(path), maxBytes),
          stat: (path) => files.stat(redirect(path)),
        },
        net: { ...simulated.net, httpsPost: (post) => this.#answerNoded(simulated, post) },
        log: (level, message) => level !== 'debug' && this.logged.push(message),
      };
      const result = await withLuxi(env, 60_000, (call) => code(env, this.#withScriptedJobs(call)));
      return result.kind === 'ok' ? result.value : assert.fail(result.message);
    });
  }

  /** Takes a snapshot of the instances, and runs code with it in the same process. */
  withSnapshot<T>(
    code: (snapshot: InstancesSnapshot, env: Env, call: LuxiCall) => T | Promise<T>,
    request: Partial<ObserveInstancesRequest> = {},
  ): Promise<T> {
    return this.run(async (env, call) => {
      const snapshot = await observeInstances(call, { env, membership: membershipWith(), ...request });
      return await code(snapshot, env, call);
    });
  }

  /** Runs code that queries the nodes. Afterwards `calls` has only the calls of that code. */
  withAccess<T>(code: (access: NodeQueryContext, snapshot: InstancesSnapshot) => T | Promise<T>): Promise<T> {
    return this.withSnapshot((snapshot) => {
      this.calls = [];
      return code(snapshot.access ?? assert.fail('config.data is unreadable'), snapshot);
    });
  }

  observe(request: Partial<ObserveInstancesRequest> = {}): Promise<InstancesSnapshot> {
    return this.withSnapshot((snapshot) => snapshot, request);
  }

  async observeWeb(request: Partial<ObserveInstancesRequest> = {}): Promise<ObservedInstance> {
    const { instances } = await this.observe(request);
    return instances.get('web') ?? assert.fail('web was not observed');
  }

  async #answerNoded(env: Env, post: HttpsPostRequest): ReturnType<Env['net']['httpsPost']> {
    const node = this.sim.world.hosts.find(({ address }) => address === post.host)?.name;
    const args = JSON.parse(post.body);
    const request = post.path === '/hooks_runner' ? JSON.parse(args[2].GANETI_MAINTD_REQUEST) : args;
    const name = `${node} ${request.kind ?? post.path.slice(1)}`;
    this.calls.push({ name, request, timeoutMs: post.timeoutMs });
    await this.before.get(name)?.();

    const reply = this.#replies.get(name);
    if (reply === undefined) return await env.net.httpsPost(post);
    return { kind: 'ok', value: { status: 200, body: JSON.stringify(reply) } };
  }

  #withScriptedJobs(call: LuxiCall): LuxiCall {
    return async (method, args) => {
      const [subject, fields, filter] = JSON.parse(JSON.stringify(args));
      if (method === 'SubmitManyJobs') {
        return subject.map((ops: Opcode[]) => [true, this.submitted.push(...ops)]);
      }
      if (method !== 'Query' || subject !== 'job') return await call(method, args);

      this.jobQueries.push(JSON.stringify(filter));
      const terms: [operator: string, field: string, value: unknown][] = filter.slice(1);
      const rows = this.#jobs.filter((row) =>
        terms.some(([, field, value]) => String(row[field]) === String(value)),
      );
      return { data: rows.map((row) => fields.map((field: string) => [0, row[field]])) };
    };
  }
}
