#!/bin/bash
# Runs inside a layer above the storage kernel and the NFS packages. Lets the hosts mount NFS through that kernel.

set -euo pipefail
here=$(dirname "$0") lib=/usr/lib/lab-nfs
install -D -m 755 -t $lib "$here/serve.sh"
install -m 644 -t $lib "$here"/{bridge.py,ganesha.conf}
install -m 644 "$here/lab-nfs.service" /etc/systemd/system/

# Debian 12's server does not know this option.
grep -qi allow_set_io_flusher_fail /usr/bin/ganesha.nfsd || sed -i /Allow_Set_Io_Flusher_Fail/d $lib/ganesha.conf
gcc -shared -fPIC -Os -s -o $lib/keep-udp.so "$here/keep-udp.c"

# The server runs outside the hosts, and the client's daemons run in the storage kernel.
systemctl --quiet --root=/ mask rpcbind.{service,socket} nfs-client.target nfs-ganesha{,-lock}.service
mv /usr/sbin/mount.nfs $lib/
rm /usr/sbin/umount.nfs{,4}
install -m 755 "$here/mount.sh" /usr/sbin/mount.nfs

# This library must come before kernel-files.so, which calls the kernel directly.
gcc -shared -fPIC -Os -s -w -o $lib/mount-table.so "$here/mount-table.c"
sed -i "1i $lib/mount-table.so" /etc/ld.so.preload
