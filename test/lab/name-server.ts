// A site that keeps its names only in DNS, and a name server that can stop answering.

import type { Lab } from './lab.ts';

const QUERY_LOG_FILE = '/run/lab-dns-questions';

const SILENT_FLAG_FILE = '/run/lab-dns-silent';

/**
 * A DNS server that answers A and PTR queries from a hosts file. While it is silent, it only logs the
 * queries.
 */
const SERVER = `
import os, socket, struct
lines = [line.split() for line in open('/root/zone')]
addresses = {line[1]: socket.inet_aton(line[0]) for line in lines}
names = {'.'.join(reversed(line[0].split('.'))) + '.in-addr.arpa': line[1] for line in lines}
server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
server.bind(('127.0.0.1', 53))
while True:
    query, client = server.recvfrom(512)
    labels, at = [], 12
    while query[at]:
        labels.append(query[at + 1:at + 1 + query[at]].decode())
        at += 1 + query[at]
    name, kind = '.'.join(labels), query[at + 2]
    if os.path.exists('${SILENT_FLAG_FILE}'):
        with open('${QUERY_LOG_FILE}', 'a') as log:
            print(name, file=log)
        continue
    data = addresses.get(name) if kind == 1 else None
    if kind == 12 and name in names:
        data = b''.join(bytes([len(label)]) + label.encode() for label in names[name].split('.')) + bytes(1)
    flags = 0x8180 if name in addresses or name in names else 0x8183
    head = query[:2] + struct.pack('>5H', flags, 1, int(data is not None), 0, 0)
    record = struct.pack('>3HIH', 0xC00C, kind, 1, 0, len(data)) + data if data else b''
    server.sendto(head + query[12:at + 5] + record, client)
`;

/** The contents of /etc/hosts after `moveNamesToDns`. */
export const BARE_HOSTS = '127.0.0.1 localhost\n';

/** Moves all names from /etc/hosts to a name server on each host. The resolver keeps its default timeouts. */
export async function moveNamesToDns(lab: Lab): Promise<void> {
  const move = `set -e; cat >/root/name-server.py; cp /etc/hosts /root/zone; : >${QUERY_LOG_FILE}
    systemd-run --quiet --unit=lab-dns python3 /root/name-server.py
    printf 'search lab.test\\nnameserver 127.0.0.1\\n' >/etc/resolv.conf
    until getent -s dns hosts gcluster.lab.test; do sleep 0.2; done
    printf '${BARE_HOSTS}' >/etc/hosts`;

  await lab.exec('h1', 'gnt-cluster modify --modify-etc-hosts=no', { timeoutMs: 60_000 });
  await Promise.all(lab.hosts.map((host) => lab.exec(host, move, { input: SERVER })));
}

export async function setNameServer(lab: Lab, state: 'answers' | 'silent'): Promise<void> {
  const command = state === 'silent' ? ['touch', SILENT_FLAG_FILE] : ['rm', '-f', SILENT_FLAG_FILE];
  await Promise.all((await lab.hostsOn()).map((host) => lab.exec(host, command)));
}

/** Returns the distinct names that the running hosts looked up while the server was silent. */
export async function listUnansweredNames(lab: Lab): Promise<readonly string[]> {
  const logs = await Promise.all(
    (await lab.hostsOn()).map((host) => lab.exec(host, ['cat', QUERY_LOG_FILE])),
  );
  return [...new Set(logs.flatMap(({ stdout }) => stdout.split('\n').filter((name) => name !== '')))];
}
