#!/bin/bash
# What docs/tutorials/try-the-lab.md promises, from `vagrant up` to `vagrant destroy`.

set -euo pipefail
cd "$(dirname "$0")"
vagrant up
echo "== vagrant up: done after $SECONDS s"
sh ../../packaging/with-setup.sh node test/lab/demo/main.ts
vagrant destroy -f
left=$(
  virsh -q list --all --name
  virsh -q net-list --all --name | grep ganeti-ha
  virsh -q vol-list default | grep -v vagrant_box_image
  pgrep -a 'ipmi_sim|qemu|^ssh$'
  pgrep -af holder/main.ts
  compgen -G '/var/tmp/ganeti-ha-lab-*'
  compgen -G '../../.lab/vagrant/run'
) || true
[ -z "$left" ] || { echo "vagrant destroy has left: $left" >&2 && exit 1; }
echo "== nothing is left after $SECONDS s"
