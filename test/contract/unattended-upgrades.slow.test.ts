// Tests our exclusions against the real unattended-upgrades, and against Debian's real package names.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { runInLayer } from '../lab/layer/in-layer.ts';
import { needsRoot } from './needs-root.ts';

/**
 * Offers a newer version of each installed package that is built from the cluster's sources, and of a few
 * others. The new versions have no dependencies, so only an exclusion can hold one back. Prints the offered
 * packages, and those that unattended-upgrades would install without and with our file.
 */
const SCRIPT = `
  mkdir -p /tmp/repository /tmp/tree/DEBIAN
  cd /tmp/repository
  names=$(dpkg-query -Wf '\${Package} \${source:Package}\\n' |
    awk '$2 ~ /^(corosync|corosync-qdevice|pacemaker|ganeti|kronosnet|openssh)$/ { print $1 }' | sort)
  for name in $names; do
    { dpkg-query -s $name | grep -E '^(Package|Architecture|Maintainer):'
      printf 'Version: 99:1\\nDescription: newer\\n'; } >/tmp/tree/DEBIAN/control
    dpkg-deb --build /tmp/tree $name.deb >/dev/null
  done
  apt-ftparchive packages . >Packages
  apt-ftparchive -o APT::FTPArchive::Release::Origin=newer release . >/tmp/Release
  mv /tmp/Release .

  rm -rf /etc/apt/sources.list.d /var/lib/apt/lists/*
  echo 'deb [trusted=yes] file:/tmp/repository ./' >/etc/apt/sources.list
  echo 'Unattended-Upgrade { Origins-Pattern { "o=newer"; }; Package-Blacklist { "openssh-sftp"; }; };' \\
    >/etc/apt/apt.conf.d/51site
  # Exact versions in the dependencies of the installed packages would hold the libraries back, too.
  sed -i -E '/^(Depends|Breaks|Conflicts|Provides|Pre-Depends):/d' /var/lib/dpkg/status
  apt-get update >&2

  list() { unattended-upgrade --dry-run --no-minimal-upgrade-steps -v | sed -n 's/^Packages that will be upgraded: //p'; }
  echo $names
  list
  cp /project/packaging/deb/unattended-upgrades.conf /etc/apt/apt.conf.d/52ganeti-ha
  list`;

it('unattended-upgrades leaves Corosync, Pacemaker and Ganeti alone', { skip: needsRoot }, async () => {
  const { stdout } = await runInLayer(['sh', '-ec', SCRIPT], {
    agents: false,
    tools: ['unattended-upgrades', 'apt-utils'],
    timeoutMs: 300_000,
  });
  const [offered = [], before, after] = stdout.split('\n').map((line) => line.split(' ').toSorted());

  assert.ok(
    ['corosync', 'libcpg4', 'pacemaker', 'ganeti'].every((name) => offered.includes(name)),
    stdout,
  );
  assert.deepEqual(before, offered.toSpliced(offered.indexOf('openssh-sftp-server'), 1));
  // An upgrade of the libraries of Kronosnet restarts nothing, so they still get their security updates.
  assert.match(after?.join(' ') ?? '', /^libknet1\S* libnozzle1\S* openssh-client openssh-server$/);
});
