#!/bin/bash
# box.sh FOLDER: packs the root in which it runs as FOLDER/box, for vagrant-libvirt. main.ts runs it in a temporary
# overlay. It needs no loop device.

set -euo pipefail
cd "$1"

useradd -m -s /bin/bash vagrant
echo vagrant:vagrant | chpasswd
echo 'vagrant ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/vagrant
printf 'auto lo eth0\niface lo inet loopback\niface eth0 inet dhcp\n' >/etc/network/interfaces
echo 'LABEL=root / ext4 noatime 0 0' >/etc/fstab
echo debian >/etc/hostname
echo '127.0.0.1 localhost debian' >/etc/hosts
: >/etc/machine-id
# Under emulation every service costs seconds. The provisioning enables the cluster again.
systemctl --quiet disable corosync pacemaker
systemctl --quiet mask pcsd pcsd-ruby openipmi ipmievd e2scrub_reap {apt-daily,apt-daily-upgrade,e2scrub_all,fstrim}.timer
# The box may go to other people, and apt's settings of this computer may have a password.
rm -rf /var/lib/apt/lists/* /usr/share/{doc,locale}/* /etc/apt/apt.conf.d/90machine
echo MODULES=list >/etc/initramfs-tools/conf.d/small
printf '%s\n' virtio_pci virtio_blk virtio_net ext4 9pnet_virtio >/etc/initramfs-tools/modules
update-initramfs -u

mkdir /mnt/root
mount --bind / /mnt/root
truncate -s 8G disk.raw
echo '2048,,L,*' | sfdisk -q disk.raw
mke2fs -q -t ext4 -L root -E offset=1048576 -d /mnt/root disk.raw 8191M
cat >grub.cfg <<CONFIG
set root=(hd0,msdos1)
linux /vmlinuz root=LABEL=root rw net.ifnames=0 console=ttyS0 mitigations=off quiet
initrd /initrd.img
boot
CONFIG
# GRUB lives in the gap before the partition. Its first sector looks for the rest in sector 1.
grub-mkimage -O i386-pc -p / -c grub.cfg -o core.img biosdisk part_msdos ext2 linux
dd if=/usr/lib/grub/i386-pc/boot.img of=disk.raw conv=notrunc bs=440 count=1 status=none
dd if=core.img of=disk.raw conv=notrunc seek=1 status=none
qemu-img convert -O qcow2 -c -o compression_type=zstd disk.raw box.img
echo '{"provider":"libvirt","format":"qcow2","virtual_size":8}' >metadata.json
tar -cf box metadata.json box.img
