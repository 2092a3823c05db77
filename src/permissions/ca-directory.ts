// Keeps Ganeti's jobs from loading all public CA certificates for each call to a node.

import type { Env } from '../env/env.ts';
import { CA_DIRECTORY } from '../env/paths.ts';
import { runTool } from '../env/tools.ts';
import { readPermissionContextFromTags } from './guard.ts';
import { isAllowed } from './rules/table.ts';

/** The tmpfiles.d(5) line for an ACL entry with which Ganeti's user can open the certificates, but not list them. */
const CA_DIRECTORY_RULE = `a+ ${CA_DIRECTORY} - - - - user:gnt-masterd:--x\n`;

const TIMEOUT_MS = 2_000;

/** Returns a function that hides the directory in the background, at the first call at which that is allowed. */
export function createCaDirectoryHider(env: Env): () => void {
  let hasTried = false;

  return () => {
    if (hasTried || !isAllowed(readPermissionContextFromTags(env), 'speed-up-jobs')) return;

    hasTried = true;
    void hideCaDirectoryFromJobs(env);
  };
}

/**
 * Forbids the user of luxid, wconfd and the jobs to list the directory of public CA certificates. This takes effect
 * at once, and stays until the ganeti-ha package is removed. After a failure, jobs are only as slow as before.
 *
 * Ganeti's calls to nodes need only the cluster's own certificate, but leave libcurl's CA directory at its default
 * (lib/rpc/node.py, _ConfigRpcCurl). GnuTLS therefore parses each file in it for each connection. That is seven
 * eighths of the caller's CPU time, and a failover makes dozens of calls. Other TLS clients of this user, such as a
 * job that asks for the size of an OS image, open the bundle or a certificate by name, and are not affected.
 */
async function hideCaDirectoryFromJobs(env: Env): Promise<void> {
  const ran = await runTool(env, ['systemd-tmpfiles', '--create', '-'], TIMEOUT_MS, {
    input: CA_DIRECTORY_RULE,
  });
  if (ran.kind === 'failed') {
    env.log(
      'info',
      `Ganeti's jobs may still list ${CA_DIRECTORY}, which slows down failovers: ${ran.message}`,
    );
  }
}
