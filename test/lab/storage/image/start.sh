#!/bin/bash
# Starts a host's storage kernel: User-Mode Linux with real LVM and DRBD. It is a process of the host, so a power cut
# ends it, too.

set -euo pipefail
here=/usr/lib/lab-storage disk=/var/lib/lab-storage/disk number=${HOSTNAME#h}

# mirror0 is the cable to the mirrors' switch. The host has no address there, and must not answer for the kernel's.
ip -batch - <<END
link add mirror-br up arp off type bridge
link set mirror0 master mirror-br up
tuntap add mirror-tap mode tap vnet_hdr
link set mirror-tap master mirror-br up
tuntap add storage0 mode tap vnet_hdr
address add 169.254.0.1/30 dev storage0
link set storage0 up
END
# DRBD's usermode helper must run in the host. This file stands for the module's parameter there (kernel-files.c).
modprobe --showconfig | sed -n 's/^options drbd .*usermode_helper=\([^ ]*\).*/\1/p' | tail -n 1 >/run/drbd-usermode-helper
socat -t 86400 TCP-LISTEN:7100,bind=169.254.0.1,fork,reuseaddr,backlog=128 EXEC:$here/host-helper.sh &
# Ganeti wants a volume group of 20 GiB. The file is sparse.
truncate -s 32G $disk

# On a loaded machine this kernel can lose its timer for good (run, 6.12). Then it spins, and no timeout of DRBD ever
# ends. Any SIGALRM makes it set the timer again.
trap '' ALRM
while sleep 1 && kill -ALRM $$; do :; done &

card() { echo "vec$1:transport=tap,ifname=$2,depth=128,gro=1,mac=02:00:00:01:0$1:0$number"; }
# A system call in that kernel is a switch between two processes. On one core that is several times faster.
mapfile -t cores < <(python3 -IS -c 'import os; print(*os.sched_getaffinity(0), sep="\n")')
exec taskset -c "${cores[number % ${#cores[@]}]}" \
  env TMPDIR=/dev/shm HOME=/run LD_LIBRARY_PATH=$here LD_PRELOAD=$here/whole-xstate.so $here/linux mem=256M "ubda=$disk" \
  rootfstype=hostfs rw init=$here/init.sh con=null con0=null,fd:1 "$(card 0 mirror-tap)" "$(card 1 storage0)"
