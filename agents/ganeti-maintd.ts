// The entry point of the maintenance daemon `ganeti-maintd`, in the foreground or in the background.

import { spawn } from 'node:child_process';
import { setFlagsFromString } from 'node:v8';
import project from '../package.json' with { type: 'json' };
import { readSetting } from '../src/cluster/rules/setting-tags.ts';
import {
  chooseListenAddress,
  createMaintdCommand,
  lookUpPort,
  type MaintdOptions,
} from '../src/daemon/options.ts';
import type { Env, Log } from '../src/env/env.ts';
import { replaceControlCharacters } from '../src/env/format.ts';
import { HttpServerProcess } from '../src/env/http-child.ts';
import type { HttpAnswer, ListenAddress } from '../src/env/http-server.ts';
import { MAINTD_LOG_FILE, MAINTD_PID_FILE } from '../src/env/paths.ts';
import { createRealEnv, createRealFiles, openForAppend, resolveTestRoot } from '../src/env/real.ts';
import { readClusterTags, readSsconf } from '../src/ganeti/ssconf.ts';
import type { StatusCache } from '../src/health/observe.ts';
import type { MaintdStatusApiData } from '../src/monitoring/daemon-view.ts';
import { listAllowedClients } from '../src/monitoring/http-clients.ts';
import { HTTP_PATHS, type HttpPath } from '../src/monitoring/http-paths.ts';
import { createCaDirectoryHider } from '../src/permissions/ca-directory.ts';
import { Reason } from '../src/problems/codes.ts';
import { advise } from '../src/problems/remedy.ts';
import { writeProblemFile } from '../src/state/problems.ts';

/** V8 flags that trade speed for memory. They turn off the compilers and keep the young heap small. */
const LOW_MEMORY_V8_FLAGS = '--no-turbofan --no-maglev --no-sparkplug --semi-space-growth-factor=1';

/** The script to pass to Node.js when this program spawns itself. The packaged binary needs none. */
const SCRIPT_ARGS = process.argv[1]?.endsWith('.ts') === true ? [process.argv[1]] : [];

/** Runs the maintenance daemon. Without `-f`, starts the daemon in the background and returns. */
export async function main(args: readonly string[]): Promise<void> {
  const command = createMaintdCommand().version(`ganeti-ha ${project.version}`);
  command.parse([...args], { from: 'user' });

  const options = command.opts<MaintdOptions>();
  const { foreground, voting, yesDoIt } = options;
  if (!voting && yesDoIt !== true) {
    command.error('error: --no-voting needs --yes-do-it. Nothing was started.');
  }

  if (foreground === true) {
    process.exitCode = await runInForeground(options);
  } else {
    process.exitCode = await startInBackground(args, voting ? VOTE_TIMEOUT_MS : START_TIMEOUT_MS);
  }
}

/** Runs the daemon and its HTTP server until the daemon stops, and returns the exit code. */
async function runInForeground(options: MaintdOptions): Promise<number> {
  setFlagsFromString(LOW_MEMORY_V8_FLAGS);
  const env = createRealEnv(process.env, createLog(options));
  const port = options.port ?? (await lookUpPort(env));

  // The first call precedes the jobs of a new master. A later one follows the end of observe mode.
  const hideCaDirectory = createCaDirectoryHider(env);
  hideCaDirectory();

  const { runMaintenanceDaemon } = await import('../src/daemon/daemon.ts');
  const { createStatusCache } = await import('../src/health/observe.ts');
  const sharedStatus = createStatusCache(env);

  let lastView: MaintdStatusApiData | undefined;
  const http = createHttp(env, sharedStatus, () => lastView);
  const publish = (view: MaintdStatusApiData): void => {
    lastView = view;
    hideCaDirectory();

    // Leave the HTTP server as it is while ssconf is unreadable. A cluster tag may have disabled the server,
    // and falling back to the defaults would open its port again.
    const ssconf = readSsconf(env.files).value;
    if (ssconf === undefined) return;

    http.allow(listAllowedClients(ssconf));
    const place = chooseListenAddress(ssconf.clusterTags, options, { host: view.masterIp, port });
    if (place === undefined) {
      http.stop();
    } else {
      http.listenAt(place);
    }
  };

  try {
    return await runMaintenanceDaemon(env, { noVoting: !options.voting, publish, view: sharedStatus });
  } finally {
    http.stop();
  }
}

/** Creates the daemon's log function, which never throws, because a full disk must not stop repairs. */
function createLog({ debug, log: file }: MaintdOptions): Log {
  process.stderr.on('error', () => {});

  return (level, message) => {
    if (level === 'debug' && debug !== true) return;

    const line = `${new Date().toISOString()} ${level}: ${replaceControlCharacters(message)}\n`;
    if (file === undefined) {
      process.stderr.write(line);
    } else {
      // The file is opened for each line, because logrotate moves it.
      createRealFiles('').append(file, line);
    }
  };
}

/**
 * How long a cached cluster status is reused for HTTP requests, so that frequent requests cannot overload the
 * master with queries.
 */
const HTTP_STATUS_AGE_MS = 5_000;

/**
 * How long the cluster status shows a failure of the HTTP server.
 *
 * This is longer than two restart attempts, so the problem stays visible while the server keeps failing.
 */
const HTTP_PROBLEM_MS = 15_000;

/** Creates the supervisor of the HTTP server process, with the functions that build the responses. */
function createHttp(
  env: Env,
  sharedStatus: StatusCache,
  getLastView: () => MaintdStatusApiData | undefined,
): HttpServerProcess {
  let explanations: HttpAnswer | undefined;
  const answer = async (path: HttpPath): Promise<HttpAnswer> => {
    // The modules are loaded on demand, because many daemons never receive a request.
    const { handleHttpRequest, serveReasonCodesPage } = await import('../src/monitoring/http.ts');
    if (path === '/why') {
      explanations ??= serveReasonCodesPage(env.files);
      return explanations;
    }

    const { readLogbook } = await import('../src/report/logbook.ts');
    const needsStatus = path === '/metrics' || path === '/ui';
    const status = needsStatus ? await sharedStatus(HTTP_STATUS_AGE_MS) : undefined;
    const seen = status && { ...status, failures: readLogbook(env).failures };

    const view = getLastView();
    if (view === undefined) throw new Error('there was no pass yet');

    const showsReports = readSetting(readClusterTags(env.files), 'web.show-reports');
    return handleHttpRequest(path, { ...view, seen, showsReports }, env.clock.now());
  };

  const onLastingFailure = (reason: string, { host }: ListenAddress): void => {
    // A missing master IP is reported separately, with a different remedy.
    const isMasterIpMissing = host === getLastView()?.masterIp && reason.includes('EADDRNOTAVAIL');
    if (!isMasterIpMissing) publishHttpProblem(env, reason);
  };

  return new HttpServerProcess({
    command: [process.execPath, ...SCRIPT_ARGS, 'ganeti-ha-http'],
    log: env.log,
    answers: HTTP_PATHS.map((path) => () => answer(path)),
    onLastingFailure,
  });
}

function publishHttpProblem(env: Env, reason: string): void {
  const text = `The status page and the metrics are not served: ${reason.trim()}`;
  const remedy = advise(
    'Correct web.address or web.port in the configuration file, then run',
    'gnt-ha setup',
  );

  writeProblemFile(
    env,
    'own-web',
    [{ code: Reason.optionalDaemonSilent, topic: 'web', text, remedy }],
    HTTP_PROBLEM_MS,
  );
}

/** Opens the log file as the daemon's standard output and error, to capture the messages of a crash. */
function openOutput(file: string): number | 'ignore' {
  try {
    return openForAppend(file);
  } catch {
    return 'ignore';
  }
}

/**
 * How long to wait for the daemon to start in the background.
 *
 * The time counts from the launch of this process, which can itself take seconds on an overloaded node.
 */
const START_TIMEOUT_MS = 4_000;

/**
 * How long to wait for the daemon to start when it must first win a master vote.
 *
 * The time covers all six voting rounds, so that this command can exit with an error if the vote is lost.
 */
const VOTE_TIMEOUT_MS = 120_000;

const POLL_MS = 50;

/**
 * Starts the daemon as a detached process, and waits until the daemon has written its PID file.
 *
 * @returns The daemon's exit code if it exits first. Otherwise 0, even after a timeout.
 */
async function startInBackground(args: readonly string[], timeoutMs: number): Promise<number> {
  const env = createRealEnv(process.env, () => {});
  const file = resolveTestRoot(process.env.GANETI_HA_ROOT, env.host.uid) + MAINTD_LOG_FILE;
  const output = openOutput(file);

  // Detach the daemon (setsid), so that it outlives the resource agent that started it.
  const child = spawn(process.execPath, [...SCRIPT_ARGS, 'ganeti-maintd', '-f', '--log', file, ...args], {
    cwd: '/',
    detached: true,
    stdio: ['ignore', output, output],
    // Node has many threads. With a malloc arena for each of them, the daemon would need 6 MB more.
    env: { ...process.env, MALLOC_ARENA_MAX: '1' },
  });

  let code: number | undefined;
  child.on('exit', (exitCode) => {
    code = exitCode ?? 1;
  });

  const isReady = (): boolean => env.files.read(MAINTD_PID_FILE).value?.startsWith(`${child.pid} `) === true;
  while (code === undefined && !isReady() && performance.now() < timeoutMs) {
    await env.clock.sleep(POLL_MS);
  }
  child.unref();

  if (code !== undefined && code !== 0) {
    process.stderr.write(`it ended with code ${code}: see ${MAINTD_LOG_FILE}\n`);
  }
  return code ?? 0;
}
