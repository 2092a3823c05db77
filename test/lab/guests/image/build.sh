#!/bin/bash
# Runs inside a layer. Installs QEMU, and makes /boot/guest-kernel and /boot/guest-initrd from Debian's cloud kernel.

set -euo pipefail
here=$(dirname "$0")
"$here/../../layer/install.sh" qemu-system-x86 socat gcc libc6-dev kmod cpio xz-utils lz4 zstd
install -m 755 "$here/lab-qemu" /usr/local/sbin/
cd "$(mktemp -d)"
# The kernel is only unpacked. An installation would build an initramfs, which nobody needs.
apt-get -q download "$(apt-cache depends linux-image-cloud-amd64 | awk '$1 == "Depends:" && !found++ { print $2 }')"
dpkg-deb -x linux-image-*.deb kernel
[ -e kernel/lib ] || ln -s usr/lib kernel/lib
version=$(ls kernel/lib/modules)
depmod -b kernel "$version"
mkdir -p root/{dev,proc,sys,modules}
mknod root/dev/console c 5 1
# The guest loads its drivers in the order of their file names.
modprobe -d "$PWD/kernel" -S "$version" --all --show-depends virtio_pci virtio_blk virtio_net button evdev |
  awk '$1 == "insmod" && !seen[$2]++ { print 100 + NR, $2 }' |
  while read -r number file; do xz -dcf "$file" >"root/modules/$number"; done
gcc -static -Os -s -o root/init "$here/init.c"
(cd root && find . | cpio --quiet -o -H newc) >/boot/guest-initrd
# An emulated guest would spend a third of its boot on unpacking the kernel. QEMU also starts the unpacked one (PVH).
# The offsets are in Documentation/arch/x86/boot.rst. The last four bytes of the payload are its unpacked size.
image=kernel/boot/vmlinuz-$version
field() { od -An -j "$1" -N "$2" -t "u$2" "$image"; }
start=$((($(field 497 1) + 1) * 512 + $(field 584 4)))
dd if="$image" of=payload iflag=skip_bytes,count_bytes skip=$start count=$(($(field 588 4) - 4)) bs=1M status=none
zstd -qdc payload >/boot/guest-kernel || lz4 -qdc payload >/boot/guest-kernel
