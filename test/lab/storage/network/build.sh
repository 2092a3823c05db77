#!/bin/bash
# build.sh COMMAND...: runs inside a layer. Installs the storage network, and then runs the build of a shared storage.

set -euo pipefail
here=$(dirname "$0")
install -m 755 "$here/connect.sh" /usr/lib/lab-storage/
install -m 644 "$here/lab-storage-network.service" /etc/systemd/system/
systemctl --quiet --root=/ enable lab-storage-network.service
exec "$@"
