#!/bin/bash
# Runs the lab's file server, which exports /mnt/guests with NFSv3 and NFSv4.

set -euo pipefail
mkdir -p /run/{rpcbind,ganesha} /var/lib/nfs/ganesha
ln -sf /proc/self/mounts /etc/mtab
rpcbind
# When an NFSv3 client reports that it has booted, statd makes the server drop that client's locks.
rpc.statd --no-notify
LD_PRELOAD=/usr/lib/lab-nfs/keep-udp.so exec ganesha.nfsd -F -L STDERR -f /usr/lib/lab-nfs/ganesha.conf
