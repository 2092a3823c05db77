// Neither a local user nor a caller of RAPI keeps a real guest down, or gets past the gate.

import assert from 'node:assert/strict';
import { MAINTD_PID_FILE, REPAIR_STATE_FILE } from '../../../src/env/paths.ts';
import type { Lab } from '../lab.ts';
import { fullName } from '../network.ts';
import { guestDrillsOn, killQemu, waitForStatus, waitUntilSettled } from './guest-drills.ts';
import { moveHostileInstances } from './hostile-instances.ts';
import { nameInstanceLikePath, nameProcessLikeCeph, pasteAdvice, putByRapi } from './hostile-text.ts';

// The watcher would start the guest, too.
const { drill } = guestDrillsOn({ hasSlowMigrations: false, watcher: false });

/** As nobody, binds 15,000 sockets that the kernel lists like those of ganeti-kvmd. Prints the IDs of its processes. */
const BIND_SOCKETS = `import os, socket, time
os.setuid(65534)
for group in range(15):
    sockets = [socket.socket(socket.AF_UNIX) for _ in range(1000)]
    for number, bound in enumerate(sockets):
        bound.bind(f"\\0 /run/ganeti/kvm-hypervisor/ctrl/x{group}-{number}.kvmd")
    child = os.fork()
    if child == 0:
        os.closerange(0, 3)
        time.sleep(300)
        os._exit(0)
    print(child, flush=True)
    for bound in sockets:
        bound.close()`;

const PID_FILE = `/run/ganeti/kvm-hypervisor/pid/${fullName('shop')}`;

/** Returns the log of the job. It is a dry run, so the guest would not run twice even if the gate let it pass. */
function forceStartByRapi(lab: Lab, master: string): Promise<string> {
  return putByRapi(lab, master, `${fullName('shop')}/startup?reason=ha-force&dry-run=1`);
}

drill(
  'a local user keeps no crashed guest down and finds no way in, and a caller of RAPI forces nothing',
  { shop: 'third' },
  async ({ lab, client, master, third }) => {
    const holders = await lab.exec(third, ['python3', '-c', BIND_SOCKETS], { timeoutMs: 60_000 });
    const listed = await lab.exec(third, ['grep', '-c', 'ctrl/x.*kvmd$', '/proc/net/unix']);
    assert.equal(Number(listed.stdout), 15_000);
    await killQemu(lab, third, 'shop');
    await client.waitUntilHeard('shop', { on: third, timeoutMs: 90_000 });
    await waitUntilSettled(lab, client, ['shop']);
    await lab.exec(third, ['kill', ...holders.stdout.trim().split('\n')]);

    const signal = `read -r pid _ <${MAINTD_PID_FILE}; kill -USR1 $pid; sleep 2; kill -0 $pid && ss -Hltn sport = 9229`;
    assert.equal((await lab.exec(master, signal)).stdout, '', 'the daemon lives, and opens no debugger');
    assert.equal((await lab.exec(master, ['stat', '-c', '%a', REPAIR_STATE_FILE])).stdout, '600\n');

    // Without its pid file Ganeti would start the guest a second time.
    await lab.exec(third, ['mv', PID_FILE, '/run/shop.pid']);
    await waitForStatus(lab, /GNH432 .*Ganeti does not list it/);
    assert.match(await forceStartByRapi(lab, master), /could run twice.*RAPI cannot override this/);
    await lab.exec(master, 'gnt-instance startup --dry-run --reason=ha-force shop', { timeoutMs: 90_000 });
    await lab.exec(third, ['mv', '/run/shop.pid', PID_FILE]);
    return {};
  },
);

drill('a name that is a path or a command changes no file', { shop: 'third' }, nameInstanceLikePath);

drill('the advice on a guest with a hostile name works when it is pasted', { shop: 'third' }, pasteAdvice);

drill(
  "a user's process named ceph-osd blocks no maintenance, but Ceph's own does",
  { shop: 'third' },
  nameProcessLikeCeph,
);

drill(
  'guests with hostile names are moved by a maintenance and fail over, beside a huge job',
  { shop: 'third', web: 'third' },
  moveHostileInstances,
);
