#!/bin/bash
# Ganeti's fake hypervisor runs nothing. So a network namespace answers ping for each of its running instances that
# has an address in /etc/hosts.

start_guest() {
  local name=$1 address=$2 number=${2##*.}
  ip netns add "$name"
  ip link add "guest$number" master gnt-br0 up type veth \
    peer name eth0 address "$(printf '02:00:00:00:02:%02x' "$number")" netns "$name"
  ip -n "$name" address add "$address/24" dev eth0
  ip -n "$name" link set eth0 up
  # So the switch learns where the guest is now.
  ip netns exec "$name" ping -qc 1 -W 1 192.0.2.1 >/dev/null
}

while sleep 3; do
  while read -r address name _; do
    if [ -f "/run/ganeti/fake-hypervisor/$name" ]; then
      [ -f "/run/netns/$name" ] || start_guest "$name" "$address"
    elif [ -f "/run/netns/$name" ]; then
      ip netns delete "$name"
    fi
  done </etc/hosts
done
