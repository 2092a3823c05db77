#!/bin/bash
# DRBD's usermode helper in a storage kernel. It passes the call on to the host (host-helper.sh), and ends with its code.

exec 3<>/dev/tcp/169.254.0.1/7100 || exit 0
echo "$*" >&3
read -r code <&3
exit "${code:-0}"
