// Floods port 1816 of the master from another host of the lab, for a limited time.

import type { Lab } from './lab.ts';
import { clusterAddress } from './network.ts';

/**
 * A Python script that opens 100 connections per round. Each sends 1 MB of pipelined requests, an endless
 * header, a long invalid line, or nothing. The script runs at idle priority, because a real attacker would
 * use another machine's CPU.
 */
const FLOOD = `
import os, socket, sys, time
os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
os.setuid(65534)
loads = [b"GET %s HTTP/1.1\\r\\nHost:a\\r\\n\\r\\n" % path * 30000 for path in (b"/metrics", b"/ui")]
loads += [b"G" * 10**6, b"GET /" + b"a" * 8000 + b" x\\r\\n\\r\\n", b""]
end, sent = time.time() + float(sys.argv[2]), 0
while time.time() < end:
    held = []
    for index in range(100):
        try:
            held.append(socket.create_connection((sys.argv[1], 1816), 1))
            held[-1].setblocking(False)
            sent += held[-1].send(loads[index % len(loads)])
        except OSError:
            pass
    time.sleep(0.2)
    for connection in held:
        connection.close()
print(sent)
`;

/** Floods the master's port 1816 from a host, and returns the number of bytes sent. */
export async function flood(lab: Lab, from: string, seconds: number): Promise<number> {
  const words = ['python3', '-c', FLOOD, clusterAddress, String(seconds)];
  return Number((await lab.exec(from, words, { timeoutMs: (seconds + 120) * 1_000 })).stdout);
}

/**
 * Returns the peak memory of the maintenance daemon and of its HTTP process in MB, and the HTTP process's
 * user ID.
 */
export async function readDaemonMemory(
  lab: Lab,
  master: string,
): Promise<{ daemon: number; http: number; httpUid: number }> {
  const statusOf = async (pid: string): Promise<string> =>
    (await lab.exec(master, `cat /proc/${pid}/status`)).stdout;
  const daemon = await statusOf('$(cut -d " " -f 1 /run/ganeti-ha/maintd.pid)');
  const http = await statusOf('$(pgrep -f "ganeti-ha-htt[p] ")');

  const read = (status: string, key: string): number =>
    Number(new RegExp(`^${key}:\\s+(\\d+)`, 'm').exec(status)?.[1]);
  return {
    daemon: (read(daemon, 'VmHWM') * 1_024) / 1e6,
    http: (read(http, 'VmHWM') * 1_024) / 1e6,
    httpUid: read(http, 'Uid'),
  };
}
