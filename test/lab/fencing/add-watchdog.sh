#!/bin/bash
# Lets Debian's own sbd.service work on a host in namespaces, now and after each boot.

# The kernel has no watchdog for a namespace. So the device is only a picture for gnt-ha, and sbd gets none. sbd itself
# switches just this host off. That tests the decisions of sbd and Pacemaker, but a host that hangs is not reset.

set -euo pipefail
cd /etc/systemd/system

cat >lab-watchdog.service <<'END'
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=mknod /dev/watchdog c 1 3
ExecStart=mount -t tmpfs watchdog /sys/class/watchdog
ExecStart=mkdir /sys/class/watchdog/watchdog0
ExecStart=sh -c 'echo stand-in of the lab >/sys/class/watchdog/watchdog0/identity'

[Install]
WantedBy=multi-user.target
END

# The last file of settings counts. -R: a host may not lock memory, or run in real time.
mkdir -p sbd.service.d
printf '%s\n' '[Service]' EnvironmentFile=/etc/lab/sbd >sbd.service.d/lab.conf
printf '%s\n' SBD_WATCHDOG_DEV=/dev/null SBD_TIMEOUT_ACTION=noflush,off SBD_MOVE_TO_ROOT_CGROUP=no >/etc/lab/sbd
echo SBD_OPTS=-R >>/etc/default/sbd

systemctl enable --now lab-watchdog
