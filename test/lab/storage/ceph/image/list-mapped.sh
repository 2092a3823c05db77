#!/bin/sh
# Runs in a storage kernel. Prints the fields of `rbd showmapped --format json` that Ganeti reads.

comma=
printf '['
for device in /sys/bus/rbd/devices/*; do
  { read -r pool <"$device/pool" && read -r name <"$device/name"; } 2>/dev/null || continue
  printf '%s{"pool":"%s","name":"%s","device":"/dev/rbd%s"}' "$comma" "$pool" "$name" "${device##*/}"
  comma=,
done
echo ']'
