#!/bin/bash
# Runs at each boot of a virtual machine, before the clusters start.

set -euo pipefail
number=${HOSTNAME#h}

# name_card INDEX NAME: each box has other names for the network cards. The Vagrantfile sets their MAC addresses.
name_card() {
  local file
  file=$(grep -lx "02:00:00:00:0$1:0$number" /sys/class/net/*/address)
  ip link set "$(basename "${file%/*}")" name "$2" up
}
udevadm settle
name_card 0 cluster0
name_card 1 replication0
ip link add gnt-br0 up address "02:00:00:00:00:0$number" type bridge
ip link set cluster0 master gnt-br0
ip address add "192.0.2.1$number/24" dev gnt-br0
ip address add "198.51.100.1$number/24" dev replication0
modprobe drbd

mkdir -p /lab
/etc/lab/watch.py 1 &
/etc/lab/fake-guests.sh &

# Ganeti fails a job whose process needs more than 30 s to start. An emulated machine manages that only if the job
# does not share the CPU equally with the agents. Jobs inherit the priority of luxid, which any node may start later.
prioritize_jobs() {
  local pid_file=/run/ganeti/ganeti-luxid.pid
  while sleep 10; do
    if [ -s "$pid_file" ]; then renice --priority -15 --pid "$(<"$pid_file")" >/dev/null || true; fi
  done
}
if [ "$(systemd-detect-virt)" = qemu ]; then
  # With automatic groups, a priority counts only within one session.
  sysctl --quiet --write kernel.sched_autogroup_enabled=0
  prioritize_jobs &
fi
