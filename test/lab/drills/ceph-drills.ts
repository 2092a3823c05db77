// The cluster and the guests that the drills on Ceph share.

import { guestDrillsOn, type HostRoles, type Placement } from './guest-drills.ts';

/** Returns the function that defines drills on a cluster whose hosts each have a monitor, a manager and an OSD. */
export function cephDrills(): ReturnType<typeof guestDrillsOn> {
  // When the target of a migration opens the image, the kernel on the source may need ten seconds to get the
  // lock back (drivers/block/rbd.c, rbd_acquire_lock). Ganeti aborts a migration that is ready to end during
  // that stall.
  return guestDrillsOn({ hasSlowMigrations: true, storage: 'ceph' });
}

/** Places one guest with each kind of access that the template rbd has. */
export function bothCephGuestsOn(on: keyof HostRoles): Placement {
  return { kernel: { on, access: 'kernelspace' }, user: { on, access: 'userspace' } };
}
