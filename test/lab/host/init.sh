#!/bin/bash
# Pid 1 of a lab host. It ends only if the holder cuts the power (SIGKILL), or by reboot(2) in the host.

# Environment: LAB_HOST, LAB_ADDRESS, LAB_BMC, LAB_SERVICES=yes|no. A line on file descriptor 3 informs the holder that the
# host is ready.

export PATH=/usr/local/sbin:/usr/sbin:/usr/bin:/sbin:/bin
hostname "$LAB_HOST"
ip link set lo up
# The holder creates eth0, guest0, then bmc0, as soon as it knows our pid.
for _ in $(seq 500); do
  [ -e /sys/class/net/bmc0 ] && break
  sleep 0.01
done
ip addr add "$LAB_ADDRESS/24" dev eth0
# See links.ts.
if [ -e /etc/lab/second-address ]; then ip addr add "$(cat /etc/lab/second-address)" dev eth0; fi
ip link set eth0 up
# The BMCs have a network of their own. So a host that is cut off can still fence.
ip link set bmc0 up
ip route add "$LAB_BMC" dev bmc0 src "$LAB_ADDRESS"
# For the network cards of instances.
ip link add gnt-br0 type bridge
ip link set gnt-br0 up
ip link set guest0 master gnt-br0 up

echo ready >&3
exec 3>&-

services=$LAB_SERVICES
unset LAB_HOST LAB_ADDRESS LAB_BMC LAB_SERVICES
setsid /etc/lab/rc.boot.sh "$services" </dev/null >>/var/log/rc.log 2>&1 &
# bash reaps all orphans of the pid namespace while it waits.
while :; do
  sleep 3600 &
  wait $!
done
