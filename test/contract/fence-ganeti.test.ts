// Tests which out-of-band programs fence_ganeti uses, and which it refuses.

import assert from 'node:assert/strict';
import { before, describe, it } from 'node:test';
import { runInLayer } from '../lab/layer/in-layer.ts';
import { needsRoot } from './needs-root.ts';

/** What an out-of-band program does for `power-status`. All of them work while the node h2 is healthy. */
const PROGRAMS = {
  bmc: `case $2 in h1|h2) echo '{"powered": true}' ;; *) exit 1 ;; esac`,
  asks: `exec 3<> /dev/tcp/10.9.9.2/2222 && echo '{"powered": true}'`,
  silence: `(exec 3<> /dev/tcp/10.9.9.2/2222) && echo '{"powered": true}' || echo '{"powered": false}'`,
};

/** This host is h1. A server on its second address stands for h2. */
const HOST = `
ip link set lo up; ip address add 10.9.9.1/32 dev lo; ip address add 10.9.9.2/32 dev lo
python3 -m http.server --bind 10.9.9.2 2222 > /dev/null 2>&1 &
mkdir -p /etc/oob /var/lib/ganeti; cd /var/lib/ganeti
for name in offline_nodes cluster_tags; do : > ssconf_$name; done
for name in master_node; do echo h1 > ssconf_$name; done
for name in node_list master_candidates; do printf 'h1\\nh2\\n' > ssconf_$name; done
for name in primary secondary; do printf 'h1 10.9.9.1\\nh2 10.9.9.2\\n' > ssconf_node_\${name}_ips; done
echo 10.9.9.9 > ssconf_master_ip
until (exec 3<> /dev/tcp/10.9.9.2/2222) 2> /dev/null; do sleep 0.1; done
`;

/** Uses a real kernel, the real nft and the installed package. */
describe('fence_ganeti', { skip: needsRoot }, () => {
  const outputs = new Map<string, string>();
  before(async () => {
    const calls = Object.entries(PROGRAMS).map(
      ([name, text]) => `cat > /etc/oob/${name} << 'END'
#!/bin/bash
${text}
END
chmod 755 /etc/oob /etc/oob/${name}
echo "${name}: $(fence_ganeti -o monitor --oob-program=/etc/oob/${name} 2>&1)"
`,
    );
    const others = `(exec 3<> /dev/tcp/10.9.9.2/2222) && echo 'others: connected'\nkill %1\n`;
    const input = `${HOST}${calls.join('')}${others}`;
    const { stdout } = await runInLayer(['bash', '-s'], { agents: true, input, timeoutMs: 60_000 });
    for (const line of stdout.split('\n')) outputs.set(line.split(': ')[0] ?? '', line);
  });

  it('uses a program that asks the BMC', () =>
    assert.equal(outputs.get('bmc'), 'bmc: 2 of 2 nodes can be fenced.'));

  it('refuses a program that asks the node itself', () =>
    assert.match(outputs.get('asks') ?? '', /is no fencing: it works only if it can connect to the nodes/));

  it('refuses a program that takes silence for "off"', () =>
    assert.match(outputs.get('silence') ?? '', /is no fencing: it says that no-such-node\.invalid is off/));

  it('does not disturb the connections of other programs', () =>
    assert.equal(outputs.get('others'), 'others: connected'));
});
