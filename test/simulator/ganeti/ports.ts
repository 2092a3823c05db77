// What Ganeti's daemons answer over the network.

import { reportFailoverReadiness } from '../../../src/check/node-hook.ts';
import { NODE_REPAIRS_DIR } from '../../../src/env/paths.ts';
import { readUptimeMs } from '../../../src/env/process.ts';
import { CONFD_PORT, CONFD_REQUEST } from '../../../src/ganeti/confd.ts';
import type { Daemon } from '../../../src/ganeti/daemons.ts';
import { GUESTS_HOOK_NAME } from '../../../src/ganeti/guests-hook.ts';
import { NODE_CHECK_HOOK_NAME } from '../../../src/ganeti/node-requirements.ts';
import { NODE_PROBLEMS_HOOK_NAME } from '../../../src/health/ask-nodes.ts';
import { handleGuestsHookRequest } from '../../../src/instances/node-hook.ts';
import { FENCING_REASON_HOOK } from '../../../src/report/fencing-reason.ts';
import { handleLogbookSyncRequest, LOGBOOK_SYNC_HOOK } from '../../../src/report/logbook.ts';
import { compareConfigFileWithCluster } from '../../../src/setup/settings-in-force.ts';
import { readUnexpiredProblemFiles } from '../../../src/state/problems.ts';
import { FENCING_REASONS_DIR } from '../world/disk.ts';
import { SCENARIO_START_MS, simulatedHmac } from '../world/process.ts';
import type { HttpAnswer, SimHost, TcpAnswer, World } from '../world/world.ts';
import { type Configuration, findMasterEntry, toCertificateDigest } from './config.ts';
import { stopMaster } from './daemons.ts';
import { awaitUnlock } from './disk-locks.ts';
import { answerEquipment } from './equipment.ts';
import { acceptsCallsFrom, readConfig, readSsconfMaster, takeDownMasterIp } from './network.ts';
import { answerGuestsHook, executeGuestCall } from './noded-guests.ts';
import { setLocalDrainFlag } from './queue.ts';
import {
  createTask,
  DATA_DIR,
  type Ganeti,
  type GanetiHost,
  isResponding,
  runInBackground,
} from './state.ts';
import { withCephProbe } from './storage-clients.ts';

/** The text with which every ConfD packet begins. */
const CONFD_MAGIC = 'plj0';

const CONFD_ANSWER_MS = 2;

/** The clock difference above which ConfD ignores a packet and sends no answer (Confd/Utils.hs:81). */
const MAX_CLOCK_SKEW_SECONDS = 300;

const SSH_PORT = 22;

/** The answer of an HTTP server that has an internal error. */
const HTTP_ERROR = { status: 500, body: '' } as const;

const DAEMON_AT_TCP_PORT: Readonly<Record<number, Daemon>> = {
  1811: 'ganeti-noded',
  1815: 'ganeti-mond',
  5080: 'ganeti-rapi',
};

/** Returns how a TCP port of a host reacts, or undefined if neither Ganeti nor SSH uses the port. */
export function answerTcp(
  ganeti: Ganeti,
  to: GanetiHost,
  port: number,
  from: GanetiHost,
): TcpAnswer | undefined {
  const daemon = DAEMON_AT_TCP_PORT[port];
  if (daemon === undefined && port !== SSH_PORT) return undefined;
  if (daemon === undefined) return { kind: 'accepts', tls: false };

  // On Debian, rapi listens only on the loopback address.
  if (daemon === 'ganeti-rapi' && from !== to) return { kind: 'refuses' };
  if (daemon === 'ganeti-noded' && ganeti.world.clock.now() < (from.skipped.get(to.host.address) ?? 0)) {
    return { kind: 'refuses' };
  }

  const process = to.daemons.get(daemon);
  if (process === undefined) return { kind: 'refuses' };
  if (!isResponding(process)) return { kind: 'hangs' };

  const isRefusing = process.state === 'refusing';
  switch (daemon) {
    case 'ganeti-mond':
      return { kind: 'accepts', tls: false, http: isRefusing ? HTTP_ERROR : { status: 200, body: '[1]' } };
    case 'ganeti-rapi':
      return { kind: 'accepts', tls: true, http: isRefusing ? HTTP_ERROR : { status: 401, body: '' } };
    default:
      return {
        kind: 'accepts',
        tls: true,
        post: (path, body) => (isRefusing ? HTTP_ERROR : answerNoded(ganeti, to, from, path, body)),
      };
  }
}

/** Answers the noded calls that the agents make themselves. Only master candidates may call. */
function answerNoded(
  ganeti: Ganeti,
  to: GanetiHost,
  from: GanetiHost,
  path: string,
  body: string,
): HttpAnswer | Promise<HttpAnswer> {
  if (!acceptsCallsFrom(to, from)) {
    return { status: 401, body: '' };
  }

  const args: readonly unknown[] = JSON.parse(body);
  const toAnswer = (payload: unknown): HttpAnswer => ({
    status: 200,
    body: JSON.stringify(payload === undefined ? [false, `no ${path} here`] : [true, payload]),
  });

  const [hook, , vars] = path === '/hooks_runner' ? args : [];
  const toHookAnswer = (output: unknown): HttpAnswer => toAnswer(toHookResults(String(hook), output));
  if (hook === NODE_CHECK_HOOK_NAME) return runCheckHook(ganeti, to, vars).then(toHookAnswer);
  if (hook === GUESTS_HOOK_NAME) {
    const request = JSON.parse(Object(vars).GANETI_MAINTD_REQUEST);
    if (request.kind === 'await-unlock') return awaitUnlock(ganeti, request).then(toHookAnswer);

    const text = answerGuestsHook(ganeti, to, request);
    if (text === undefined) return runRealGuestsHook(ganeti, to, vars).then(toHookAnswer);
    return toAnswer([[`${GUESTS_HOOK_NAME}-post.d/ganeti-ha`, 2, text]]);
  }

  return toAnswer(executeNodedCall(ganeti, path, to, args));
}

function toHookResults(name: string, output: unknown): unknown {
  return output === undefined ? [] : [[`${name}-post.d/ganeti-ha`, 2, JSON.stringify(output)]];
}

/**
 * Runs the real check hook. Only the survey of files is simulated: a host has every file that a scenario has
 * not taken away.
 */
function runCheckHook(ganeti: Ganeti, to: GanetiHost, vars: unknown): Promise<unknown> {
  const { world } = ganeti;
  const { host } = to;
  const request = JSON.parse(Object(vars).GANETI_MAINTD_REQUEST);
  const isSurvey = request.kind === 'report-equipment';
  const survey = isSurvey ? answerEquipment(ganeti, to, request.paths) : undefined;
  const surveyMs = survey?.unanswered?.length ? request.waitMs : ganeti.faults.surveyMs;
  if (isSurvey && surveyMs === undefined) return Promise.resolve(survey);

  return new Promise((resolve) =>
    world.start(host, {
      vars: { GANETI_MAINTD_REQUEST: JSON.stringify(request) },
      timeoutMs: 60_000,
      pid: 1_000_000 + Math.floor(world.clock.now()),
      run: async (env) => {
        if (!isSurvey) {
          return resolve(
            await reportFailoverReadiness(withCephProbe(ganeti, to, env), {
              version: 'simulated',
              compareConfigFileWithCluster,
            }),
          );
        }
        await env.clock.sleep(surveyMs ?? 0);
        resolve(answerEquipment(ganeti, to, request.paths));
      },
    }),
  );
}

/** Runs the real hook, for the requests that read or change DRBD's metadata, or look at the master daemons. */
function runRealGuestsHook({ world }: Ganeti, { host }: GanetiHost, vars: unknown): Promise<unknown> {
  return new Promise((resolve) =>
    world.start(host, {
      vars: Object(vars),
      timeoutMs: 60_000,
      run: async (env) => resolve(await handleGuestsHookRequest(env)),
    }),
  );
}

function executeNodedCall(ganeti: Ganeti, path: string, to: GanetiHost, args: readonly unknown[]): unknown {
  const [argument, , vars] = args;
  const wallMs = SCENARIO_START_MS + ganeti.world.clock.now() + to.host.skewMs;
  switch (path) {
    // The call returns before the work is done. The real noded also finishes it if the caller has timed out.
    case '/node_stop_master':
      runInBackground(stopMaster(ganeti, createTask(ganeti, to)));
      return null;
    case '/node_deactivate_master_ip':
      runInBackground(takeDownMasterIp(ganeti, createTask(ganeti, to)));
      return null;
    case '/get_file_info': {
      if (argument === '/usr/lib/ganeti-ha/ganeti-ha') return [true, { size: 1 }];
      const file = to.host.disk.stat(String(argument));
      return file.kind === 'file' ? [true, { size: file.size }] : [false, {}];
    }
    case '/jobqueue_set_drain_flag':
      setLocalDrainFlag(ganeti, to, argument === true);
      return null;
    case '/write_ssconf_files': {
      const name = `${Object(argument).master_node}\n`;
      const written = to.host.disk.write(`${DATA_DIR}/ssconf_master_node`, name, 0o444);
      return written.kind === 'done' ? null : undefined;
    }
    case '/master_node_name':
      return readSsconfMaster(to);
    case '/node_verify':
      return {
        time: [Math.floor(wallMs / 1000), (wallMs % 1000) * 1000],
        version: [3_000_000, '3.0.2'],
        'client-cert': [null, ''],
      };
    case '/hooks_runner': {
      if (argument === FENCING_REASON_HOOK) {
        const read = to.host.disk.read(`${FENCING_REASONS_DIR}/${Object(vars).GANETI_MAINTD_REQUEST}`);
        return [[`${FENCING_REASON_HOOK}-post.d/ganeti-ha`, 2, read.kind === 'ok' ? read.value : '']];
      }
      return toHookResults(String(argument), runHook(ganeti, to, String(argument), vars));
    }
    default:
      return executeGuestCall(ganeti, path, to, args);
  }
}

/**
 * The directory of the diagnose scripts. A simulated script is a file with the JSON object that it prints.
 */
export const DIAGNOSE_DIR = '/etc/ganeti/node-diagnose-commands';

const REPAIR_COMMAND_MS = 30_000;

/** Returns the output of one of ganeti-ha's hooks on a node. See src/incidents/node-hook.ts. */
function runHook({ world }: Ganeti, { host }: GanetiHost, name: string, vars: unknown): unknown {
  const { disk } = host;
  if (name === 'maintd-diagnose') return runDiagnoseHook(host);
  if (name === LOGBOOK_SYNC_HOOK) return handleLogbookSyncRequest({ files: disk, vars: Object(vars) });
  if (name === NODE_PROBLEMS_HOOK_NAME) {
    const own = readUnexpiredProblemFiles({ files: disk }).filter(({ source }) => source.startsWith('own-'));
    return [(readUptimeMs({ files: disk }) ?? 0) / 1_000, ...own];
  }
  return runRepairHook(world, host, vars);
}

function runDiagnoseHook({ disk }: SimHost): unknown {
  const reports: unknown[] = [];
  const healthy: string[] = [];

  for (const script of disk.list(DIAGNOSE_DIR)) {
    const read = disk.read(`${DIAGNOSE_DIR}/${script}`);
    if (read.kind !== 'ok') continue;

    const original = JSON.parse(read.value);
    if (original.status === 'ok') {
      healthy.push(script);
    } else {
      reports.push({ script, original });
    }
  }

  return { reports, problems: [], healthy };
}

/** Starts the repair command of an incident, or reports its state if it has been started. */
function runRepairHook(world: World, host: SimHost, vars: unknown): unknown {
  const { disk } = host;
  const { event, command } = JSON.parse(Object(vars).GANETI_MAINTD_REQUEST);
  const file = `${NODE_REPAIRS_DIR}/${event}`;

  const begun = disk.read(file);
  if (begun.kind !== 'ok') {
    if (command === undefined) return { state: 'unknown' };
    disk.put(file, String(world.clock.now()));
    world.log(host, `repair command ${command} started`);
    return { state: 'running' };
  }

  const isOver = world.clock.now() - Number(begun.value) >= REPAIR_COMMAND_MS;
  return isOver ? { state: 'ended', code: 0, output: 'simulated' } : { state: 'running' };
}

/** Returns ConfD's reply to a signed packet, or undefined if ConfD does not reply. */
export function answerConfdPacket(
  { world }: Ganeti,
  to: GanetiHost,
  port: number,
  payload: string,
): { readonly afterMs: number; readonly payload: string } | undefined {
  if (port !== CONFD_PORT || to.daemons.get('ganeti-confd')?.state !== 'working') return undefined;
  const key = to.host.disk.readBase64(`${DATA_DIR}/hmac.key`);
  if (key.kind !== 'ok' || !payload.startsWith(CONFD_MAGIC)) return undefined;

  const { msg, salt, hmac }: { msg: string; salt: string; hmac: string } = JSON.parse(
    payload.slice(CONFD_MAGIC.length),
  );
  if (simulatedHmac(key.value, salt + msg) !== hmac) return undefined;
  const nowSeconds = (SCENARIO_START_MS + world.clock.now() + to.host.skewMs) / 1000;
  if (Math.abs(nowSeconds - Number(salt)) > MAX_CLOCK_SKEW_SECONDS) return undefined;

  const { type, query, rsalt }: { type: number; query: string | null; rsalt: string } = JSON.parse(msg);
  const config = readConfig(to);
  const answer = answerConfdQuery(config, type, query);
  const reply = JSON.stringify({
    protocol: 1,
    status: answer === undefined ? 1 : 0,
    answer: answer ?? 0,
    serial: config?.cluster.serial_no ?? 0,
  });

  const signed = { msg: reply, salt: rsalt, hmac: simulatedHmac(key.value, rsalt + reply) };
  return { afterMs: CONFD_ANSWER_MS, payload: CONFD_MAGIC + JSON.stringify(signed) };
}

/** Returns the answer to a ConfD query, or undefined for an error such as a missing configuration. */
function answerConfdQuery(config: Configuration | undefined, type: number, query: string | null): unknown {
  if (config === undefined) return undefined;
  switch (type) {
    case CONFD_REQUEST.ping:
      return 'ok';
    case CONFD_REQUEST.nodeRoleByName:
      return roleNumber(config, query);
    case CONFD_REQUEST.clusterMaster:
      return findMasterEntry(config)?.name;
    case CONFD_REQUEST.configQuery:
      return query === '/cluster/candidate_certs' ? listCertificates(config) : valueAt(config, query ?? '');
    default:
      return undefined;
  }
}

function listCertificates({ nodes }: Configuration): Record<string, string> {
  const candidates = Object.values(nodes).filter((node) => node.master_candidate);
  return Object.fromEntries(candidates.map(({ uuid }) => [uuid, toCertificateDigest(uuid)]));
}

/** Returns ConfD's number for a role: 0 master, 1 candidate, 2 offline, 3 drained, 4 regular. */
function roleNumber(config: Configuration, name: string | null): number | undefined {
  const node = Object.values(config.nodes).find((entry) => entry.name === name);
  if (node === undefined) return undefined;

  if (findMasterEntry(config)?.uuid === node.uuid) return 0;
  if (node.master_candidate) return 1;
  if (node.offline) return 2;
  return node.drained ? 3 : 4;
}

/** Reads the value at a JSON pointer (RFC 6901). */
function valueAt(config: Configuration, pointer: string): unknown {
  let value: unknown = config;
  for (const key of pointer.split('/').slice(1)) {
    if (typeof value !== 'object' || value === null) return undefined;
    value = Reflect.get(value, key.replaceAll('~1', '/').replaceAll('~0', '~'));
  }
  return value;
}
