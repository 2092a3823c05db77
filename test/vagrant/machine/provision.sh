#!/bin/bash
# provision.sh HOST setup|empty: adds what only a virtual machine needs to the lab's own provisioning.

set -euo pipefail
cd "$(dirname "$0")/.."
host=$1 pacemaker=$2
[ ! -e /etc/lab/complete ] || exit 0

if ! command -v gnt-cluster >/dev/null; then
  mapfile -t packages < <(grep -hv '^#' layer/packages.txt machine/packages.txt)
  layer/install.sh --update "${packages[@]}"
fi
command -v gnt-ha >/dev/null || dpkg --force-unsafe-io --install /srv/ganeti/shared-file-storage/ganeti-ha.deb
rm -f /usr/sbin/policy-rc.d

# `gnt-ha setup` meets Debian's own cluster of one node, as it does for a user.
if [ "$pacemaker" = setup ]; then rm -f "provision/$host/etc/corosync/corosync.conf"; fi
host/provision.sh / "$PWD/provision/$host"
hostname "$host"
install -m 755 -t /etc/lab machine/{boot.sh,fake-guests.sh,slow-down.sh,tiny-guest.sh,mirror.py}
install -m 644 machine/lab.service /etc/systemd/system/
# Ganeti rewrites root's authorized_keys, so the lab's key has a file of its own.
printf '%s\n' 'AuthorizedKeysFile .ssh/authorized_keys /etc/lab/seed/adminkey.pub' 'MaxSessions 100' \
  >/etc/ssh/sshd_config.d/lab.conf
# A BMC starts the machine without Vagrant, so the machine must mount the shared storage itself.
grep -q shared-file-storage /etc/fstab || grep shared-file-storage /proc/mounts >>/etc/fstab

# noded forks for each request. With locked memory an emulated machine needs seconds for that.
sed -i 's/^NODED_ARGS=.*/NODED_ARGS="--no-mlock"/' /etc/default/ganeti
# Ganeti's curl reads all public CA certificates for each call. Under emulation that exceeds its 5 s to connect.
if [ "$(systemd-detect-virt)" = qemu ]; then rm -rf /etc/ssl/certs/*; fi

echo 'options drbd minor_count=128 usermode_helper=/bin/true' >/etc/modprobe.d/lab.conf
modprobe -r drbd # boot.sh loads it with these options
vgs xenvg &>/dev/null || vgcreate xenvg /dev/[sv]db
if [ -e /dev/kvm ] && [ "$(systemd-detect-virt)" != qemu ]; then
  /etc/lab/tiny-guest.sh
fi

# Debian enables sbd with its package. Only `gnt-ha setup --set fencing.watchdog=true` shall do that.
if command -v sbd >/dev/null; then systemctl disable --quiet sbd; fi
systemctl reload ssh
systemctl enable --quiet lab corosync pacemaker
systemctl start lab corosync pacemaker
: >/etc/lab/complete
