#!/bin/bash
# Starts the services of a lab host, in Debian's order. Argument: yes, or no for a host without clusters.

export PATH=/usr/local/sbin:/usr/sbin:/usr/bin:/sbin:/bin LANG=C.UTF-8
echo "=== boot $EPOCHREALTIME"
setsid /etc/lab/syslog.py &
setsid /etc/lab/watch.py &
# On a real host systemd does this at boot. Here it is done only for our package.
if [ -e /usr/lib/tmpfiles.d/ganeti-ha.conf ] && command -v systemd-tmpfiles >/dev/null; then
  systemd-tmpfiles --create /usr/lib/tmpfiles.d/ganeti-ha.conf
fi
unit=/usr/lib/systemd/system/multi-user.target.wants/ganeti-shun.service
if [ -e $unit ] && [ -e "$(sed -n 's/^ConditionPathExists=//p' $unit)" ]; then $(sed -n 's/^ExecStart=//p' $unit); fi
if [ -e /lab-pool/lvm ]; then block-storage; fi
mkdir -p /run/sshd
/usr/sbin/sshd
if [ "$1" = yes ]; then
  # As in Debian's unit, corosync does not start without its configuration.
  if [ -e /etc/corosync/corosync.conf ]; then svc start cluster & fi
  svc start ganeti
fi
echo "=== booted $EPOCHREALTIME"
