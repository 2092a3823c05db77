#!/bin/bash
# shellcheck source=/dev/null
# Configures the network of a host in namespaces, as ifupdown would. /etc/lab/addresses has the addresses.

set -euo pipefail
. /etc/lab/addresses

# The holder plugs the cables in while the host boots. bmc0 is the last one.
until [ -e /sys/class/net/bmc0 ]; do sleep 0.01; done
ip -batch - <<END
address add $HOST_ADDRESS/24 dev eth0
link set eth0 up
# The BMCs have a network of their own. So a host that is cut off can still fence.
link set bmc0 up
route add $BMC_ADDRESS dev bmc0 src $HOST_ADDRESS
# For the network cards of instances.
link add gnt-br0 up type bridge
link set guest0 master gnt-br0 up
END
# See links.ts.
if [ -e /etc/lab/second-address ]; then ip address add "$REPLICATION_ADDRESS/24" dev eth0; fi
