// Ganeti's hypervisor `kvm` in a lab with real guests, and its parameters.

import type { Lab } from '../cluster.ts';

const PARAMETERS = [
  'kvm_path=/usr/local/sbin/lab-qemu',
  'kernel_path=/boot/guest-kernel',
  'initrd_path=/boot/guest-initrd',
  'serial_console=false',
  'vga=none',
  // Ganeti 3.1 would open /dev/vhost-net, which a host does not have.
  'vhost_net=false',
];

/**
 * Switches the cluster to `kvm`. The snapshot uses `fake`, so that it serves labs with and without real
 * guests.
 */
export async function switchToKvm(lab: Lab): Promise<void> {
  const { stdout } = await lab.exec('h1', ['cat', '/var/lib/ganeti/ssconf_hypervisor_list']);
  if (stdout.trim() === 'kvm') return;

  const settings = ['--enabled-hypervisors=kvm', `--hypervisor-parameters=kvm:${PARAMETERS.join(',')}`];
  await lab.exec('h1', ['gnt-cluster', 'modify', ...settings], { timeoutMs: 60_000 });
}

/** Kernel arguments that shorten an emulated boot, or keep it from failing on a busy machine. */
const QUICK_BOOT = [
  'quiet mitigations=off no_timer_check cryptomgr.notests ipv6.disable=1',
  'initcall_blacklist=jent_mod_init,load_system_certificate_list,trace_eval_init,tracer_init_tracefs',
];

export function kernelArguments(name: string): string {
  return `name=${name} console=ttyS0 ${QUICK_BOOT.join(' ')}`;
}
