#!/bin/bash
# In an emulated machine one monitor takes up to 40 seconds. With the documented intervals, Ganeti would get no CPU.

set -euo pipefail
[ "$(systemd-detect-virt)" = qemu ] || exit 0

# `gnt-ha setup` may still be running, and its last steps need the CPU too. The caller limits this wait.
until cibadmin --query --xpath '//primitive[@type="ganeti-master"]' >/dev/null 2>&1; do
  sleep 5
done

cibadmin --query --scope resources |
  sed -E '/<op /{s/ interval="20s"/ interval="180s"/; s/ interval="60s"/ interval="600s" timeout="120s"/; s/ timeout="[36]0s"/ timeout="180s"/}' |
  cibadmin --modify --scope resources --xml-pipe
