# package.ts fills in the words between at signs.

# The binary must stay as it is: strip would damage the program inside it.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none
%global _binary_payload w1.xzdio

Name: ganeti-ha
Version: @VERSION@
Release: 1
Summary: High availability for Ganeti clusters on Pacemaker
License: BSD-2-Clause
Group: System Environment/Daemons
Packager: @MAINTAINER@
Requires: (corosync or pacemaker-remote)
Requires: (pacemaker or pacemaker-remote)
Requires: pacemaker-cli
Requires: resource-agents
Requires: logrotate
Requires: procps-ng
Requires: crontabs
Requires: nftables
Requires: /usr/bin/setpriv
Requires(post): /usr/bin/systemd-sysusers
Recommends: curl, fence-agents-all, ganeti
Suggests: pcs
Provides: bundled(nodejs) = @NODE@
Provides: bundled(openssl) = @OPENSSL@

%description
ganeti-ha keeps a Ganeti cluster running when a node fails. After Pacemaker
has fenced the node, it moves the master role if necessary and restarts the
node's instances elsewhere. It also restarts crashed instances, restores DRBD
redundancy and evacuates nodes with hardware faults, as far as the repair
policy allows.

The package contains the gnt-ha command, the OCF agents ganeti-master and
ganeti-node, a maintenance daemon, a fence agent and hooks for Ganeti.
Automatic failover requires fencing; an observe-only mode works without it.

%install
mkdir -p %{buildroot}
cp -a %{_topdir}/stage/. %{buildroot}
cd %{buildroot}
chmod -R u=rwX,go=rX .
rm -r usr/share/lintian etc/apt etc/needrestart
mv usr/share/zsh/vendor-completions usr/share/zsh/site-functions
# Debian wants these links absolute, and rpmlint relative.
for link in etc/ganeti/hooks/*/*; do ln -sf "../../../..$(readlink "$link")" "$link"; done

%pre
# The argument counts the versions after the installation.
[ "$1" -gt 1 ] || exit 0
set -- upgrade "$(/usr/sbin/gnt-ha --version | sed -n '1s/.* //p')"
@preinst@

%post
set -- configure
@postinst@

%preun
# The argument counts the versions that stay.
[ "$1" = 0 ] || exit 0
set -- remove
@prerm@

%postun
# The argument counts the versions that stay. After an upgrade nothing must be cleaned up.
[ "$1" = 0 ] || exit 0
set -- remove
@postrm@

%files
%dir /etc/ganeti/hooks/*.d
/etc/ganeti/hooks/*.d/*
/etc/ganeti-ha
%config(noreplace) /etc/cron.d/ganeti-ha-notify
%config(noreplace) /etc/logrotate.d/ganeti-ha
/usr/lib/ganeti-ha
/usr/lib/ocf/resource.d/ganeti
/usr/lib/systemd/system/*.service
/usr/lib/systemd/system/*.d
/usr/lib/systemd/system/multi-user.target.wants/*
/usr/lib/sysusers.d/*
/usr/lib/tmpfiles.d/*
/usr/sbin/*
/usr/share/bash-completion/completions/*
/usr/share/fish/vendor_completions.d/*
/usr/share/zsh/site-functions/*
/usr/share/ganeti-ha
%dir /usr/share/doc/ganeti-ha
%doc /usr/share/doc/ganeti-ha/changelog.gz
%doc /usr/share/doc/ganeti-ha/docs
%license /usr/share/doc/ganeti-ha/copyright
%license /usr/share/doc/ganeti-ha/sbom.cdx.json
%license /usr/share/doc/ganeti-ha/third-party.txt.gz
%doc /usr/share/man/man?/*
/var/lib/ganeti-ha
/var/log/ganeti-ha

%changelog
* @DATE@ @MAINTAINER@ - @VERSION@-1
- See /usr/share/doc/ganeti-ha/changelog.gz
