// Tests the ACL entry on the directory of public CA certificates with Debian's libcurl and OpenSSL.

import assert from 'node:assert/strict';
import { before, describe, it } from 'node:test';
import { runInLayer } from '../lab/layer/in-layer.ts';
import { needsRoot } from './needs-root.ts';

/** How many certificates each kind of client loads. */
interface LoadedCertificates {
  /** From the directory, for one connection of the libcurl that Ganeti uses. */
  readonly curl: number;
  /** For `urlopen`, with which a job asks for the size of an OS image. */
  readonly python: number;
}

/** Prints `LoadedCertificates`. libcurl has loaded them before it finds that the server does not answer. */
const PRINT_LOADED = `
import contextlib, json, pycurl, re, socket, ssl
server = socket.create_server(('127.0.0.1', 0))
lines = []
curl = pycurl.Curl()
curl.setopt(pycurl.URL, 'https://127.0.0.1:%d/' % server.getsockname()[1])
curl.setopt(pycurl.PROXY, '')
curl.setopt(pycurl.VERBOSE, True)
curl.setopt(pycurl.DEBUGFUNCTION, lambda kind, line: lines.append(line))
curl.setopt(pycurl.XFERINFOFUNCTION, lambda *_: int(any(b'certificates in /etc/ssl/certs\\n' in line for line in lines)))
curl.setopt(pycurl.NOPROGRESS, False)
curl.setopt(pycurl.TIMEOUT, 20)
with contextlib.suppress(pycurl.error):
    curl.perform()
found = re.search(rb'found (\\d+) certificates in /etc/ssl/certs\\n', b''.join(lines))
print(json.dumps({'curl': int(found[1]), 'python': ssl.create_default_context().cert_store_stats()['x509']}))
`;

// The daemon ends at once, because this host is no master.
const SCRIPT = `
  set -e
  ip link set lo up
  runuser -u gnt-masterd -- python3 -c "$1"
  echo ocf:observe-only >/var/lib/ganeti/ssconf_cluster_tags
  /usr/lib/ganeti-ha/ganeti-ha ganeti-maintd -f >&2 || true
  runuser -u gnt-masterd -- python3 -c "$1"
  rm /var/lib/ganeti/ssconf_cluster_tags
  /usr/lib/ganeti-ha/ganeti-ha ganeti-maintd -f >&2 || true
  runuser -u gnt-masterd -- python3 -c "$1"
  runuser -u nobody -- python3 -c "$1"
  dpkg --remove ganeti-ha >&2
  runuser -u gnt-masterd -- python3 -c "$1"`;

describe('the directory of public CA certificates', { skip: needsRoot }, () => {
  let original: LoadedCertificates;
  let whileObserving: LoadedCertificates;
  let ofGaneti: LoadedCertificates;
  let ofOthers: LoadedCertificates;
  let afterRemoval: LoadedCertificates;

  before(async () => {
    const argv = ['unshare', '--net', 'bash', '-c', SCRIPT, 'test', PRINT_LOADED];
    const { stdout } = await runInLayer(argv, { agents: true, timeoutMs: 120_000 });
    const printed = stdout.trim().replaceAll('\n', ',');
    [original, whileObserving, ofGaneti, ofOthers, afterRemoval] = JSON.parse(`[${printed}]`);
  });

  it("is loaded for each connection of Ganeti's user until the maintenance daemon has started", () => {
    assert.ok(original.curl > 0);
    assert.equal(ofGaneti.curl, 0);
  });

  it('stays as it was in observe mode', () => {
    assert.deepEqual(whileObserving, original);
  });

  it('still lets a job verify a public server', () => {
    assert.ok(original.python > 0);
    assert.equal(ofGaneti.python, original.python);
  });

  it('stays as it was for other users', () => {
    assert.deepEqual(ofOthers, original);
  });

  it("can be listed by Ganeti's user again after the package is removed", () => {
    assert.deepEqual(afterRemoval, original);
  });
});
