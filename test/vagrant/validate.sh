#!/bin/bash
# Checks the Vagrantfile for both providers. Vagrant asks VirtualBox only for its version.

set -euo pipefail
cd "$(dirname "$0")"
printf '#!/bin/sh\ncase "$*" in *--version*) echo 7.0.20r163906 ;; esac\n' >/usr/local/bin/VBoxManage
chmod +x /usr/local/bin/VBoxManage
for provider in libvirt virtualbox; do
  printf '%s: ' "$provider"
  VAGRANT_DEFAULT_PROVIDER=$provider vagrant validate
done
