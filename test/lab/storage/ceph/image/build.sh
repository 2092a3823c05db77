#!/bin/bash
# Runs inside a layer, above Ceph's packages. Adapts them to a host whose RBD driver is in its storage kernel.

set -euo pipefail
here=$(dirname "$0") lib=/usr/lib/lab-storage
install -m 755 "$here/lab-ceph" /usr/local/sbin/
install -m 644 "$here/ceph.conf" $lib/

mv /usr/bin/rbd $lib/bin/
install -m 755 "$here/rbd" /usr/bin/
install -m 755 "$here/list-mapped.sh" $lib/
# QEMU reaches a mapped image by NBD, as it reaches DRBD.
sed -i 's|/dev/drbd\* ]]|/dev/?(d)rbd* ]]|' /usr/local/sbin/lab-qemu
grep -qF '?(d)rbd' /usr/local/sbin/lab-qemu

for daemon in mon mgr osd; do
  mkdir -p /usr/lib/systemd/system/ceph-$daemon@.service.d
  printf '[Unit]\nAfter=lab-storage-network.service\n' >/usr/lib/systemd/system/ceph-$daemon@.service.d/lab.conf
done

# These units come with Ceph's packages. Most look for hardware, which a host does not have.
rm -f /usr/lib/systemd/system/{nvm*,smartmontools,ceph-crash}.service

provider=/usr/share/ganeti/extstorage/librbd
mkdir -p $provider
touch $provider/parameters.list
for action in create remove attach detach grow setinfo verify; do install -m 755 "$here/ext-librbd" $provider/$action; done
