// Where the maintenance daemon `ganeti-maintd` starts, in the foreground or in the background.

import { spawn } from 'node:child_process';
import { appendFileSync, mkdirSync, openSync } from 'node:fs';
import { dirname } from 'node:path';
import { setFlagsFromString } from 'node:v8';
import project from '../package.json' with { type: 'json' };
import type { LogLevel } from '../src/env/env.ts';
import { MAINTD_LOG, MAINTD_PID_FILE } from '../src/env/paths.ts';
import { realEnv, testRoot } from '../src/env/real.ts';
import { describeMaintenanceDaemon, type MaintenanceOptions } from '../src/maintd/options.ts';
import type { ClusterView } from '../src/monitoring/cluster-view.ts';
import type { MaintdView } from '../src/monitoring/daemon-view.ts';

/** The daemon mostly waits. So it does without V8's compilers and without a growing young heap, which cost memory. */
const SMALL_V8 = '--no-turbofan --no-maglev --no-sparkplug --semi-space-growth-factor=1';

/** Runs the maintenance daemon. Without `-f` it runs in the background, and this process ends when it works. */
export async function main(args: readonly string[]): Promise<void> {
  const command = describeMaintenanceDaemon().version(`ganeti-ha ${project.version}`);
  command.parse([...args], { from: 'user' });
  const { foreground, debug, port, bind, voting, yesDoIt, log: file } = command.opts<MaintenanceOptions>();
  if (!voting && yesDoIt !== true)
    command.error('error: --no-voting needs --yes-do-it. Nothing was started.');
  if (foreground !== true) {
    process.exitCode = await startInBackground(args);
    return;
  }
  setFlagsFromString(SMALL_V8);
  const log = (level: LogLevel, message: string): void => {
    if (level === 'debug' && debug !== true) return;
    const line = `${new Date().toISOString()} ${level}: ${message}\n`;
    // Opened for each line, because logrotate moves the file.
    if (file === undefined) process.stderr.write(line);
    else appendFileSync(file, line);
  };
  const { runMaintenanceDaemon } = await import('../src/maintd/daemon.ts');
  const { serveHttp } = await import('../src/env/http-server.ts');
  const { answerRequest, isForMetrics } = await import('../src/monitoring/http.ts');
  const env = realEnv(process.env, log);
  let sharedView: (() => Promise<ClusterView | undefined>) | undefined;
  // Loaded at the first request, because many daemons are never asked for metrics.
  const observe = async (): Promise<ClusterView | undefined> => {
    const { shareClusterView } = await import('../src/monitoring/cluster-view.ts');
    sharedView ??= shareClusterView(env);
    return sharedView();
  };
  let view: MaintdView | undefined;
  const publish = (next: MaintdView): void => {
    if (view === undefined && port !== 0)
      serveHttp(log, { host: bind ?? next.masterIp, port }, async (method, path) => {
        const seen = isForMetrics(path) ? await observe() : undefined;
        return answerRequest(method, path, { ...(view ?? next), seen }, env.clock.now());
      });
    view = next;
  };
  process.exitCode = await runMaintenanceDaemon(env, { noVoting: !voting, publish });
}

/** From the start of this process, which itself takes seconds on a starved node. */
const START_TIMEOUT_MS = 4_000;

const POLL_MS = 50;

/** Returns 0 as soon as the daemon has written its file, or its exit code if it ends before. */
async function startInBackground(args: readonly string[]): Promise<number> {
  const env = realEnv(process.env, () => {});
  const file = testRoot(process.env.GANETI_HA_ROOT, env.host.uid) + MAINTD_LOG;
  mkdirSync(dirname(file), { recursive: true });
  // For the messages of a crash. The daemon's own log lines go to the file itself.
  const output = openSync(file, 'a', 0o640);
  const self = process.argv[1]?.endsWith('.ts') === true ? [process.argv[1]] : [];
  // A session of its own: the daemon must go on when the agent that started it ends.
  const child = spawn(process.execPath, [...self, 'ganeti-maintd', '-f', '--log', file, ...args], {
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
    const owner = env.files.read(MAINTD_PID_FILE);
    return owner.kind === 'text' && owner.text.startsWith(`${child.pid} `);
  };
  while (code === undefined && !isReady() && performance.now() < START_TIMEOUT_MS)
    await env.clock.sleep(POLL_MS);
  child.unref();
  if (code !== undefined && code !== 0)
    process.stderr.write(`it ended with code ${code}: see ${MAINTD_LOG}\n`);
  return code ?? 0;
}
