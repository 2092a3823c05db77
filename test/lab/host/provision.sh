#!/bin/bash
# provision.sh ROOT FILES: makes the Debian below ROOT a host of the lab, in namespaces and in a virtual machine.
# FILES is the host's folder that provision.ts has written. It may run again: the host then gets the current files.

set -euo pipefail
here=$(dirname "$0") root=$1 files=$2

install -D -m 755 -t "$root/etc/lab" "$here"/{network.sh,first-boot.sh,watch.py}
install -D -m 755 -t "$root/usr/local/sbin" "$here/lab-bmc"
install -D -m 755 "$here/oob-lab" "$root/etc/ganeti/oob-lab"
noop=$root/usr/share/ganeti/os/noop
install -D -m 644 -t "$noop" "$here"/os-noop/{ganeti_api_version,variants.list,parameters.list}
for script in create import export rename verify; do install -m 755 "$here/os-noop/script" "$noop/$script"; done
rm -f "$root/etc/resolv.conf" "$root/etc/hostname" "$root/etc/hosts"
(cd "$files" && find . -type f -printf '%m %P\n') | while read -r mode path; do
  install -D -m "$mode" "$files/$path" "$root/$path"
done
if [ ! -e "$root/etc/lab/provisioned" ]; then
  chroot "$root" /etc/lab/first-boot.sh
  : >"$root/etc/lab/provisioned"
fi
