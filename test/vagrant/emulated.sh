#!/bin/bash
# emulated.sh COMMAND...: starts a libvirt of its own, and runs the command. main.ts runs it in a temporary overlay with
# an empty network. So nothing of it stays on this computer.

set -euo pipefail
mkdir /mnt/proc
# libvirt changes the settings of its bridges. They belong to this network namespace.
mount -t proc proc /mnt/proc
mount --bind /mnt/proc/sys/net /proc/sys/net
umount /mnt/proc
cat >>/etc/libvirt/qemu.conf <<'CONFIG'
stdio_handler = "file"
security_driver = "none"
cgroup_controllers = []
namespaces = []
CONFIG
libvirtd --daemon
export VAGRANT_CHECKPOINT_DISABLE=1 LAB=vagrant
exec "$@"
