#!/bin/bash
# mount.nfs SOURCE FOLDER -o OPTIONS: mounts NFS in the host's storage kernel, and shows it in FOLDER (bridge.py).
# A host can have one such mount.

set -euo pipefail
source=$1 folder=$2 lib=/usr/lib/lab-nfs
if grep -q '^lab-nfs ' /proc/1/mounts; then
  echo "mount.nfs: nothing was mounted, because this host has an NFS mount already; unmount it first" >&2
  exit 32
fi

# The first mount after a boot starts statd, which notifies the server of that boot.
lab-storage sh -ec "if [ -d /run/nfs ]; then umount --internal-only --lazy /run/nfs 2>/dev/null || true; exit; fi
  exec >/run/nfs.log 2>&1
  mkdir /run/nfs /run/rpcbind; modprobe -a nfsv3 nfsv4; rpcbind; rpc.statd
  python3 -IS $lib/bridge.py serve /run/nfs &"
lab-storage $lib/mount.nfs "$source" /run/nfs "${@:3}"
lab-storage grep ' /run/nfs ' /proc/self/mountinfo | sed 's/.* - //' >/run/lab-nfs-mount

[ -e /dev/fuse ] || mknod /dev/fuse c 10 229
# Like a real mount, the bridge works until the end of a shutdown. fusepy cannot find its library by itself, because
# another layer hides the linker's cache.
systemd-run --quiet --collect --property=DefaultDependencies=no --setenv=FUSE_LIBRARY_PATH=libfuse.so.2 \
  /usr/bin/python3 $lib/bridge.py mount "$folder"
timeout 120 sh -c "until mountpoint -q $folder && [ -d $folder ]; do sleep 0.2; done"
