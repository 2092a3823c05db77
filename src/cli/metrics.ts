// `gnt-ha status -o prometheus`: prints the metrics for Prometheus, or writes them to a file.

import { Command } from 'commander';
import { viewCluster } from '../health/observe.ts';
import { metricsText } from '../monitoring/metrics.ts';
import { readLogbook } from '../report/logbook.ts';
import { failWith, type Subcommand } from './shared.ts';

export const metricsCommand: Subcommand = {
  describe: () =>
    new Command('metrics')
      .description(
        'print what this node knows as numbers for Prometheus. What it does not know is left out. Changes nothing',
      )
      .option(
        '-w, --write <file>',
        "replace this file instead, in one step: for the textfile collector of Prometheus' node exporter",
      ),
  run: async (env, command, io) => {
    const { write: path } = command.opts<{ write?: string }>();
    const view = await viewCluster(env);
    if (view.kind !== 'seen') return failWith(io, view.text, 3);
    const text = metricsText({ ...view, failures: readLogbook(env).failures });
    if (path === undefined) {
      io.print(text);
      return 0;
    }
    const { kind } = env.files.lstat(path);
    const written =
      kind === 'missing' || kind === 'file'
        ? env.files.write(path, text, 0o644)
        : { kind: 'failed' as const, message: 'it is no plain file' };
    if (written.kind === 'done') return 0;
    io.warn(`${path} was not written: ${written.message}. Prometheus may still read old numbers from it.\n`);
    return 1;
  },
};
