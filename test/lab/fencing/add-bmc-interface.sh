#!/bin/bash
# Lets a host read the address of its own BMC, now and after each boot: 10.0.9.N for the host hN.

# The simulated BMCs share one address and have no interface inside their hosts. A wrapper around ipmitool therefore
# answers "lan print" itself, and sends what is meant for 10.0.9.N to the port of that BMC (network.ts).

set -euo pipefail

dpkg-divert --local --rename --add /usr/bin/ipmitool
cat >/usr/bin/ipmitool <<'END'
#!/bin/bash
if [[ $1 == lan ]]; then exec echo "IP Address              : 10.0.9.${HOSTNAME//[^0-9]/}"; fi
if [[ $* =~ -H\ 10\.0\.9\.([1-9]) ]]; then
  . /etc/lab/addresses
  echo "${BASH_REMATCH[0]}" >>/run/lab-bmc-logins
  set -- "$@" -H "$BMC_ADDRESS" -p "962${BASH_REMATCH[1]}" -C 3
fi
exec /usr/bin/ipmitool.distrib "$@"
END
chmod 755 /usr/bin/ipmitool

cat >/etc/systemd/system/lab-ipmi.service <<'END'
[Service]
Type=oneshot
ExecStart=touch /dev/ipmi0

[Install]
WantedBy=multi-user.target
END
systemctl enable --now lab-ipmi
