// A guest runs, but Ganeti does not list it. Only QEMU's own socket shows it.

import { fullName } from '../network.ts';
import { assertNeverAway, guestDrillsOn, waitForStatus } from './guest-drills.ts';

const { drill } = guestDrillsOn({ hasSlowMigrations: false });

const PID_FILE = `/run/ganeti/kvm-hypervisor/pid/${fullName('shop')}`;

drill(
  'a guest without a pid file is not started a second time',
  { shop: 'third' },
  async ({ lab, client, third }) => {
    await lab.exec(third, ['mv', PID_FILE, '/run/shop.pid']);
    await waitForStatus(lab, /GNH432 .*Ganeti does not list it/);
    await lab.exec(third, ['mv', '/run/shop.pid', PID_FILE]);
    assertNeverAway(client, 'shop');
    return {};
  },
);
