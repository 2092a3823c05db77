#!/bin/bash
# bios-guest.sh [FOLDER]: makes guest-kernel from bios-guest.c, and guest-initrd. The default folder is /boot.

set -euo pipefail
folder=${1:-/boot}
gcc -m16 -Os -ffreestanding -fno-pie -fno-stack-protector -fcf-protection=none -fno-asynchronous-unwind-tables \
  -nostdlib -no-pie -Wl,--build-id=none,--oformat=binary \
  -T "$(dirname "$0")/bios-guest.ld" \
  -o "$folder/guest-kernel" "$(dirname "$0")/bios-guest.c"
# QEMU wants something after the sectors of the real mode.
truncate -s 9K "$folder/guest-kernel"
# The guest never reads it. It only fills the memory, so that a migration has something to send.
head -c 24M /dev/urandom >"$folder/guest-initrd"
