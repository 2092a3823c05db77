// Makes the starts of Ganeti's hypervisor `fake` take as long as those of real guests.

import type { Lab } from './cluster.ts';

const FAKE = '/usr/share/ganeti/default/ganeti/hypervisor/hv_fake.py';

/** Delays every later instance start by the given time, without using CPU time. */
export async function slowStarts(lab: Lab, seconds: number): Promise<void> {
  const input = `
import time
_start = FakeHypervisor.StartInstance
FakeHypervisor.StartInstance = lambda *args: (time.sleep(${seconds}), _start(*args))[1]
`;

  await Promise.all(
    lab.hosts.map(async (host) => {
      await lab.exec(host, ['tee', '--append', FAKE], { input });
      await restartNoded(lab, host);
    }),
  );
}

/** Restarts noded without the right to lock its memory, as after a boot (see host/boot.sh). */
async function restartNoded(lab: Lab, host: string): Promise<void> {
  const daemonUtil = 'setpriv --inh-caps=-ipc_lock --bounding-set=-ipc_lock /usr/lib/ganeti/daemon-util';
  await lab.exec(host, `ulimit -l 64; for what in stop start; do ${daemonUtil} $what ganeti-noded; done`);
}
