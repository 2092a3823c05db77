// Makes a single executable application (SEA) of Node and the bundle.

import { chmodSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import pkg from '@yao-pkg/pkg/lib-es5/sea.js';
import { stripElf } from './strip-elf.ts';

/**
 * Node options of the binary. `execArgvExtension: 'none'` blocks all others, because `NODE_OPTIONS=--require x` would
 * run x as root. Without the empty OpenSSL configuration, `OPENSSL_CONF` could load a shared library. SIGUSR1 would
 * open Node's debugger, through which each local user could run code as root. Do not add V8 options: with many of them
 * V8 rejects the code cache, and each start takes longer.
 */
const EXEC_ARGV: readonly string[] = ['--openssl-config=/dev/null', '--disable-sigusr1'];

/**
 * A script that runs Node once with a fixed random seed, and replaces itself with the real executable.
 *
 * V8's code cache depends on the seed, so two builds of the same sources would otherwise differ. pkg accepts no
 * options for Node, and uses a single path both to generate the cache and, afterwards, as the base of the binary.
 * It first asks for Node's version. The finished binary still chooses a random seed at each start.
 */
const NODE_WITH_FIXED_SEED = `#!/bin/sh
[ "$1" = --version ] && exec "$0.real" "$@"
mv "$0.real" "$0" && exec "$0" --random-seed=1 "$@"
`;

/**
 * Builds the standalone binary from Node's own executable and the bundle. `bundled` must be directly in `work`, a
 * folder for temporary files. `output` is incomplete while pkg writes it, so callers should rename it afterwards.
 */
export async function makeBinary(bundled: string, work: string, output: string): Promise<void> {
  const base = join(work, 'node');
  writeFileSync(`${base}.real`, stripElf(readFileSync(process.execPath)), { mode: 0o755 });
  writeFileSync(base, NODE_WITH_FIXED_SEED, { mode: 0o755 });

  // pkg runs in a temporary folder below TMPDIR. With this TMPDIR and a relative `main`, the binary contains no path
  // of the build machine. Otherwise stack traces would show such paths, and two builds would differ.
  const temporary = join(work, 'pkg');
  mkdirSync(temporary);
  const seaConfig = {
    main: `../../${basename(bundled)}`,
    disableExperimentalSEAWarning: true,
    useSnapshot: false,
    useCodeCache: true,
    execArgv: EXEC_ARGV,
    execArgvExtension: 'none',
  };
  await withTmpDir(temporary, () =>
    pkg.default(bundled, {
      targets: [{ platform: 'linux', arch: 'x64', nodeRange: 'node26', output }],
      nodePath: base,
      signature: false,
      seaConfig,
    }),
  );
  chmodSync(output, 0o755);
}

async function withTmpDir(folder: string, work: () => Promise<void>): Promise<void> {
  const before = process.env.TMPDIR;
  process.env.TMPDIR = folder;
  try {
    await work();
  } finally {
    if (before === undefined) {
      delete process.env.TMPDIR;
    } else {
      process.env.TMPDIR = before;
    }
  }
}
