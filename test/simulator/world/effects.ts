// Reports what our processes do to the world outside them, before it takes effect.

import type { Env } from '../../../src/env/env.ts';

/**
 * The kind of call by which a process changes the world. The kind determines the text of the effect:
 *
 * - `run`: the program and its arguments, and for `nft` the ruleset.
 * - `noded`: the path and the body.
 * - `luxid`: the request.
 * - `signal`: the name of the signal, and the pid.
 * - `write`: the path.
 */
export type EffectKind = 'run' | 'noded' | 'luxid' | 'signal' | 'write';

/** Wraps an `Env` so that it reports each effect first. `describe` builds the text only on demand. */
export function withEffectReporting(
  env: Env,
  report: (kind: EffectKind, describe: () => string) => void,
): Env {
  const { net, files, host } = env;

  const connectUnix: Env['net']['connectUnix'] = async (path, timeoutMs) => {
    const connected = await net.connectUnix(path, timeoutMs);
    if (connected.kind !== 'ok') return connected;

    const write = (text: string): void => {
      report('luxid', () => text.slice(0, -1));
      connected.value.write(text);
    };
    return { kind: 'ok', value: { ...connected.value, write } };
  };

  const httpsPost: Env['net']['httpsPost'] = (post) => {
    report('noded', () => `${post.path} ${post.body}`);
    return net.httpsPost(post);
  };

  const write: Env['files']['write'] = (path, ...rest) => {
    report('write', () => path);
    return files.write(path, ...rest);
  };

  const signal: Env['host']['signal'] = (pid, name) => {
    report('signal', () => `${name} ${pid}`);
    return host.signal(pid, name);
  };

  const run: Env['run'] = (command) => {
    report('run', () =>
      [command.program, ...command.args, ...(command.program === 'nft' ? [command.input] : [])].join(' '),
    );
    return env.run(command);
  };

  return {
    ...env,
    net: { ...net, connectUnix, httpsPost },
    files: { ...files, write },
    host: { ...host, signal },
    run,
  };
}
