#!/bin/bash
# Runs inside the layer. Installs the packages in the arguments with apt, and starts no service.

set -euo pipefail
export DEBIAN_FRONTEND=noninteractive LC_ALL=C.UTF-8 PATH=/usr/sbin:/usr/bin:/sbin:/bin
# invoke-rc.d and deb-systemd-invoke ask this script. Exit code 101 means: start no service.
printf '#!/bin/sh\nexit 101\n' >/usr/sbin/policy-rc.d
chmod 755 /usr/sbin/policy-rc.d
# Without this file dpkg does not build the man page index, which takes longer than the packages.
rm -f /var/lib/man-db/auto-update
if [ "$1" = --update ]; then
  shift
  apt-get -q update
fi
# If anything fails, the layer is deleted. So dpkg need not wait for the disk after each file.
apt-get -q -y --no-install-recommends -o Dpkg::Options::=--force-unsafe-io \
  -o Dpkg::Options::=--force-confdef -o Dpkg::Use-Pty=0 install "$@"
rm -rf /var/cache/apt/archives/*.deb /var/cache/apt/*.bin
