// Queries luxid on a host directly. Commands such as `gnt-node list` cost half a second of CPU time each, and
// drills make thousands of queries, which would slow down the cluster under test.

import type { Lab } from './cluster.ts';

/**
 * A minimal LUXI client in Python. Like Ganeti's own (lib/rpc/transport.py), it waits for luxid to start, but
 * only on the master.
 */
const CLIENT = `import socket, sys, time
luxid = socket.socket(socket.AF_UNIX)
while luxid.connect_ex("/run/ganeti/socket/ganeti-query") != 0:
    if open("/var/lib/ganeti/ssconf_master_node").read().split(".")[0] != socket.gethostname().split(".")[0]:
        sys.exit("no luxid runs here, and this host is not the master")
    time.sleep(0.2)
luxid.sendall(sys.argv[1].encode() + b"\\3")
answer = b""
while not answer.endswith(b"\\3"):
    answer += luxid.recv(65536) or sys.exit("luxid has closed the connection")
sys.stdout.buffer.write(answer[:-1])`;

const PYTHON = ['python3', '-I', '-S', '-c', CLIENT];

/**
 * Returns a row for each object. A missing value is null. Throws if luxid refuses, or does not answer within
 * 30 s.
 */
export async function queryLuxid<Row extends readonly unknown[]>(
  lab: Lab,
  host: string,
  what: 'node' | 'instance' | 'job',
  fields: readonly string[],
): Promise<readonly Row[]> {
  const result = await callLuxid(lab, host, 'Query', [what, fields, null]);
  const { data } = result as { data: readonly (readonly [status: number, value: unknown])[][] };
  return data.map((cells): readonly unknown[] => cells.map(([, value]) => value)) as Row[];
}

/** Submits a job, and returns its ID. `gnt-debug submit-job` would replace the opcodes' reason trails. */
export async function submitJobToLuxid(lab: Lab, host: string, opcodes: readonly object[]): Promise<number> {
  return Number(await callLuxid(lab, host, 'SubmitJob', [opcodes]));
}

async function callLuxid(lab: Lab, host: string, method: string, args: readonly unknown[]): Promise<unknown> {
  const request = JSON.stringify({ method, args });
  const { stdout } = await lab.exec(host, [...PYTHON, request]);

  const { success, result } = JSON.parse(stdout);
  if (success !== true) throw new Error(`luxid on ${host} has refused ${request}: ${stdout}`);
  return result;
}

/**
 * A shell guard that runs its arguments only on a master with a running luxid. Without one, the client would
 * time out.
 */
const IF_MASTER =
  'test "$(cat /var/lib/ganeti/ssconf_master_node)" = "$(hostname --fqdn)" && pgrep -x ganeti-luxid >/dev/null && exec "$@"';

/**
 * Returns the hosts whose ssconf names itself as master and whose luxid answers. Isolated hosts are included.
 */
export async function answeringMasters(lab: Lab): Promise<readonly string[]> {
  const hosts = await lab.hostsOn();
  const request = JSON.stringify({ method: 'QueryClusterInfo', args: [] });
  const ask = ['sh', '-c', IF_MASTER, 'sh', ...PYTHON, request];
  const answers = await Promise.all(
    hosts.map((host) => lab.exec(host, ask, { check: false, timeoutMs: 15_000 })),
  );
  return hosts.filter((_, index) => answers[index]?.code === 0 && JSON.parse(answers[index].stdout).success);
}
