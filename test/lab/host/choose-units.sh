#!/bin/bash
# Runs in the new root once per disk of a host in namespaces. Decides what systemd and cron start there.

set -euo pipefail
export PATH=/usr/sbin:/usr/bin:/sbin:/bin
shopt -s nullglob

# The machine's own configuration is visible here. Its services, mounts and cron jobs must not run in a host.
find /etc/systemd/system /etc/rc?.d /etc/cron.{d,hourly,daily,weekly,monthly} /var/spool/cron \
  ! -type d ! -path '*ganeti*' ! -name 'lab-*' -delete
rm -rf /etc/{crontab,crypttab,rc.local,netplan} /var/lib/systemd/linger /var/log/journal/*
: >/etc/fstab
mkdir -p /var/log/journal
ln -s /usr/lib/systemd/system/multi-user.target /etc/systemd/system/default.target

# Debian would also start pcsd, sbd and corosync-qnetd. The lab has these packages only for a few drills.
systemctl --quiet --root=/ enable {corosync,pacemaker,ssh,cron,lab-network,lab-watch}.service
# A host has no terminal, and the machine's kernel is not the host's business.
systemctl --quiet --root=/ mask getty.target sys-kernel-{config,debug,tracing}.mount dev-hugepages.mount \
  sys-fs-fuse-connections.mount systemd-{binfmt,random-seed,firstboot}.service proc-sys-fs-binfmt_misc.automount
