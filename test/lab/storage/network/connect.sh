#!/bin/bash
# Connects a host to the storage network on the mirrors' switch. Host N is 198.18.0.1N, its storage kernel 198.18.0.2N.

set -euo pipefail
number=${HOSTNAME#h}

ip link add san0 address "02:00:00:02:00:0$number" type veth peer name san-port
# The storage kernel has the host's cluster address on this switch, so the host must not answer for that address.
unshare --mount sh -c 'mount -t proc proc /mnt && echo 1 >/mnt/sys/net/ipv4/conf/san0/arp_ignore'
ip -batch - <<END
link set san-port master mirror-br up
address add 198.18.0.1$number/24 dev san0
link set san0 up gso_max_segs 1
END

lab-storage hostname "$HOSTNAME"
lab-storage ip address add "198.18.0.2$number/24" dev vec0
