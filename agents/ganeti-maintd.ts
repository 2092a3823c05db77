// Where the maintenance daemon `ganeti-maintd` starts, in the foreground or in the background.

import { spawn } from 'node:child_process';
import { setFlagsFromString } from 'node:v8';
import project from '../package.json' with { type: 'json' };
import { readSetting } from '../src/cluster/rules/setting-tags.ts';
import {
  chooseHttpPlace,
  describeMaintenanceDaemon,
  lookUpPort,
  type MaintenanceOptions,
} from '../src/daemon/options.ts';
import type { Env, Log } from '../src/env/env.ts';
import { HttpChild } from '../src/env/http-child.ts';
import type { HttpAnswer, HttpPlace } from '../src/env/http-server.ts';
import { MAINTD_LOG, MAINTD_PID_FILE } from '../src/env/paths.ts';
import { openForAppend, realEnv, realFiles, testRoot } from '../src/env/real.ts';
import { readClusterTags, readSsconf } from '../src/ganeti/ssconf.ts';
import type { SharedStatus } from '../src/health/observe.ts';
import type { MaintdView } from '../src/monitoring/daemon-view.ts';
import { HTTP_PATHS, type HttpPath } from '../src/monitoring/http-paths.ts';
import { Reason } from '../src/problems/codes.ts';
import { advise } from '../src/problems/remedy.ts';
import { publishProblems } from '../src/state/problems.ts';

/** The daemon mostly waits. So it does without V8's compilers and without a growing young heap, which cost memory. */
const SMALL_V8 = '--no-turbofan --no-maglev --no-sparkplug --semi-space-growth-factor=1';

/** This program: the binary, or Node.js with the source. */
const SELF = [process.execPath, ...(process.argv[1]?.endsWith('.ts') === true ? [process.argv[1]] : [])];

/** Runs the maintenance daemon. Without `-f` it runs in the background, and this process ends when it works. */
export async function main(args: readonly string[]): Promise<void> {
  const command = describeMaintenanceDaemon().version(`ganeti-ha ${project.version}`);
  command.parse([...args], { from: 'user' });
  const options = command.opts<MaintenanceOptions>();
  const { foreground, voting, yesDoIt } = options;
  if (!voting && yesDoIt !== true) {
    command.error('error: --no-voting needs --yes-do-it. Nothing was started.');
  }
  if (foreground !== true) {
    process.exitCode = await startInBackground(args, voting ? VOTE_TIMEOUT_MS : START_TIMEOUT_MS);
    return;
  }
  setFlagsFromString(SMALL_V8);
  const env = realEnv(process.env, createLog(options));
  const port = options.port ?? (await lookUpPort(env));
  const { runMaintenanceDaemon } = await import('../src/daemon/daemon.ts');
  const { shareClusterView } = await import('../src/health/observe.ts');
  const sharedView = shareClusterView(env);
  let last: MaintdView | undefined;
  const http = createHttp(env, sharedView, () => last);
  const publish = (view: MaintdView): void => {
    last = view;
    // Tags that cannot be read would count as none, and open a port that a tag has closed.
    const { ssconf } = readSsconf(env.files);
    if (ssconf === undefined) return;
    const place = chooseHttpPlace(ssconf.clusterTags, options, { host: view.masterIp, port });
    if (place === undefined) {
      http.stop();
    } else {
      http.listenAt(place);
    }
  };
  try {
    process.exitCode = await runMaintenanceDaemon(env, { noVoting: !voting, publish, view: sharedView });
  } finally {
    http.stop();
  }
}

/** Never throws: a full disk must not end the repairs. */
function createLog({ debug, log: file }: MaintenanceOptions): Log {
  process.stderr.on('error', () => {});
  return (level, message) => {
    if (level === 'debug' && debug !== true) return;
    const line = `${new Date().toISOString()} ${level}: ${message}\n`;
    // Opened for each line, because logrotate moves the file.
    if (file === undefined) {
      process.stderr.write(line);
    } else {
      realFiles('').append(file, line);
    }
  };
}

/** Anybody can ask the daemon for its page. So all requests within this time get the same view. */
const HTTP_VIEW_AGE_MS = 5_000;

/** Longer than two attempts to start the server, so that the problem lasts as long as they fail. */
const HTTP_PROBLEM_MS = 15_000;

function createHttp(env: Env, sharedView: SharedStatus, getLast: () => MaintdView | undefined): HttpChild {
  let explanations: HttpAnswer | undefined;
  // Loaded at the first request, because many daemons are never asked.
  const answer = async (path: HttpPath): Promise<HttpAnswer> => {
    const { answerRequest, answerWhy } = await import('../src/monitoring/http.ts');
    if (path === '/why') {
      explanations ??= answerWhy(env.files);
      return explanations;
    }
    const { readLogbook } = await import('../src/report/logbook.ts');
    const cluster = path === '/metrics' || path === '/ui' ? await sharedView(HTTP_VIEW_AGE_MS) : undefined;
    const seen = cluster && { ...cluster, failures: readLogbook(env).failures };
    const view = getLast();
    if (view === undefined) throw new Error('there was no pass yet');
    return answerRequest(
      path,
      { ...view, seen, showsReports: readSetting(readClusterTags(env.files), 'web.show-reports') },
      env.clock.now(),
    );
  };
  const answers = HTTP_PATHS.map((path) => () => answer(path));
  const onLastingFailure = (why: string, { host }: HttpPlace): void => {
    // A missing master IP is a problem of its own, with another remedy.
    if (host === getLast()?.masterIp && why.includes('EADDRNOTAVAIL')) return;
    const text = `The status page and the metrics are not served: ${why.trim()}`;
    const remedy = advise(
      'Correct web.address or web.port in the configuration file, then run',
      'gnt-ha setup',
    );
    publishProblems(
      env,
      'own-web',
      [{ code: Reason.optionalDaemonSilent, topic: 'web', text, remedy }],
      HTTP_PROBLEM_MS,
    );
  };
  return new HttpChild({ command: [...SELF, 'ganeti-ha-http'], log: env.log, answers, onLastingFailure });
}

/** For the messages of a crash. The daemon's own log lines go to the file itself. */
function openOutput(file: string): number | 'ignore' {
  try {
    return openForAppend(file);
  } catch {
    return 'ignore';
  }
}

/** From the start of this process, which itself takes seconds on a starved node. */
const START_TIMEOUT_MS = 4_000;

/** A vote is lost after six rounds. Its exit code must reach the caller. */
const VOTE_TIMEOUT_MS = 120_000;

const POLL_MS = 50;

/** Returns 0 as soon as the daemon has written its file, or its exit code if it ends before. */
async function startInBackground(args: readonly string[], timeoutMs: number): Promise<number> {
  const env = realEnv(process.env, () => {});
  const file = testRoot(process.env.GANETI_HA_ROOT, env.host.uid) + MAINTD_LOG;
  const output = openOutput(file);
  // A session of its own: the daemon must go on when the agent that started it ends.
  const child = spawn(process.execPath, [...SELF.slice(1), 'ganeti-maintd', '-f', '--log', file, ...args], {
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
  const isReady = (): boolean => {
    return env.files.read(MAINTD_PID_FILE).text?.startsWith(`${child.pid} `) === true;
  };
  while (code === undefined && !isReady() && performance.now() < timeoutMs) await env.clock.sleep(POLL_MS);
  child.unref();
  if (code !== undefined && code !== 0) {
    process.stderr.write(`it ended with code ${code}: see ${MAINTD_LOG}\n`);
  }
  return code ?? 0;
}
