#!/bin/bash
# Pid 1 of a storage kernel. Its root is the host's own, and /dev/ubda is the disk of the volume group.

set -eu
export PATH=/usr/lib/lab-storage/bin:/usr/sbin:/usr/bin
export LVM_SYSTEM_DIR=/usr/lib/lab-storage DM_DISABLE_UDEV=1 LVM_SUPPRESS_FD_WARNINGS=1
# shellcheck source=/dev/null
. /etc/lab/addresses
mount -t proc proc /proc
mount -t sysfs sys /sys
[ -e /dev/ubda ] || mount -t devtmpfs dev /dev
# The wrapper around drbdsetup runs in this kernel, and leaves files in the host's /run/ganeti-ha.
mount --bind /run /mnt
mount -t tmpfs run /run
ln -s /mnt/ganeti-ha /run/ganeti-ha
mkdir -p /run/lock
mount -t tmpfs drbd /var/lib/drbd
# Ganeti lets DRBD use the node's own addresses. They can exist twice, because the mirrors have their own switch.
# With more segments in a packet, a resync ran at 180 KB/s.
ip -batch - <<END
link set lo up
link set vec0 up gso_max_segs 1
link set vec1 up gso_max_segs 1
address add $HOST_ADDRESS/24 dev vec0
address add $REPLICATION_ADDRESS/24 dev vec0
address add 169.254.0.2/30 dev vec1
END
modprobe dm_mod
modprobe dm_snapshot
modprobe drbd usermode_helper=/usr/lib/lab-storage/kernel-helper.sh
vgchange -ay xenvg || vgcreate xenvg /dev/ubda

# QEMU flushes a local device only after a write, but NBD at every exit (block/io.c, bdrv_co_flush), which would hang
# on a suspended migration target. The fua filter therefore makes each write durable, and ignores the flushes.
durable_writes=(fuamode=force)

# At the end of a migration, QEMU drops the target's page cache of a local device (block/file-posix.c,
# raw_co_invalidate_cache), which it cannot do over NBD. The target reads the first sector while the source still
# writes, so that read must cache nothing beyond its page: no readahead, and not the 64 KiB that RBD prefers.
# Otherwise the target's first write would restore outdated neighboring sectors.
exact_reads=(fadvise=random blocksize-minimum=512 blocksize-preferred=4096)

# A device is open as long as QEMU is connected, so DRBD refuses what it would refuse below a local QEMU.
nbdkit --ipaddr 169.254.0.2 --threads 1 --filter=blocksize-policy --filter=fua \
  file dir=/dev "${durable_writes[@]}" "${exact_reads[@]}"
exec python3 -IS /usr/lib/lab-storage/serve.py
