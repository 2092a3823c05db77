#!/bin/bash
# Makes the system of the KVM instances: this node's kernel, and busybox in an initrd. It only answers ping, at the
# address of the kernel argument `address=`.

set -euo pipefail
root=$(mktemp -d)
trap 'rm -r "$root"' EXIT
cd "$root"
cp /bin/busybox .
{
  echo '#!/busybox sh'
  modprobe --all --show-depends virtio_pci virtio_net | awk '$1 == "insmod" && !seen[$2]++ { print $2 }' |
    while read -r file; do
      xz -dcf "$file" >"$(basename "$file" .xz)"
      echo "/busybox insmod /$(basename "$file" .xz)"
    done
  # shellcheck disable=SC2016 # The guest's shell expands the variable.
  echo '/busybox ifconfig eth0 "$address" up && /busybox arping -U -c 1 "$address"'
  echo 'exec /busybox sleep 1000d'
} >init
chmod 755 init
find . | ./busybox cpio -o -H newc >/boot/guest-initrd
ln -sf "vmlinuz-$(uname -r)" /boot/guest-kernel
