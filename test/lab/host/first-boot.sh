#!/bin/bash
# Runs in the new root once per disk, and creates the host's own files. /etc/lab/seed has the files to start from.

set -euo pipefail
export PATH=/usr/sbin:/usr/bin:/sbin:/bin
seed=/etc/lab/seed

# The machine's own files are visible here, and it may have been part of a cluster.
find /var/lib/ganeti /var/lib/pacemaker /var/lib/corosync -type f -delete
rm -rf /root/.ssh /etc/ssh/ssh_host_*
install -d -m 700 /root/.ssh
# One SSH key for all hosts. An administrator prepares this before gnt-node add.
install -m 600 $seed/adminkey /root/.ssh/id_rsa
install -m 644 $seed/adminkey.pub /root/.ssh/id_rsa.pub
install -m 600 $seed/adminkey.pub /root/.ssh/authorized_keys
install -m 600 $seed/ssh_config /root/.ssh/config
ssh-keygen -q -t ed25519 -N '' -f /etc/ssh/ssh_host_ed25519_key
ssh-keygen -q -t rsa -b 2048 -N '' -f /etc/ssh/ssh_host_rsa_key

# Without a CIB the first election waits for dc-deadtime, 20 s by default.
install -o hacluster -g haclient -m 600 $seed/cib.xml /var/lib/pacemaker/cib/cib.xml

rm -rf /var/log/ganeti
install -d -m 755 /var/log/ganeti
mkdir -p /srv/ganeti/file-storage /srv/ganeti/shared-file-storage
