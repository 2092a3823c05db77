#!/bin/bash
# Runs ShellCheck on every shell script in the repository. Arguments are passed on to ShellCheck.
# The first run unpacks Debian 12's package into .cache. Root is not needed, and nothing is installed.

set -euo pipefail
cd "$(dirname "$0")/../.."

VERSION=0.9.0-1
SHA256=8c40f8a4ecccf3d746b933853972f1cd1be6df84fc5977d0137269d4debefa4f
URL=${DEBIAN_MIRROR:-http://deb.debian.org/debian}/pool/main/s/shellcheck/shellcheck_${VERSION}_amd64.deb
SHELLCHECK=.cache/shellcheck-$VERSION

fetch_shellcheck() {
  echo "setup: unpacking ShellCheck $VERSION into .cache" >&2
  mkdir -p .cache
  work=$(mktemp -d .cache/download.XXXXXX)
  trap 'rm -rf "$work"' EXIT

  # apt-helper uses apt's proxy settings, and verifies the checksum.
  /usr/lib/apt/apt-helper -qq -o APT::Sandbox::User=root download-file "$URL" "$work/package.deb" "SHA256:$SHA256"
  dpkg-deb --extract "$work/package.deb" "$work/root"
  mv "$work/root/usr/bin/shellcheck" "$SHELLCHECK"
}

# Prints the files whose first line names a shell: in a shebang or, for sourced files, in a directive.
list_scripts() {
  git grep --no-index --exclude-standard -nIE '^(#!.*[/ ](ba)?sh\b|# shellcheck shell=)' |
    awk -F : '$2 == 1 { print $1 }'
}

if [ ! -x "$SHELLCHECK" ]; then
  fetch_shellcheck
fi

list_scripts | xargs -d '\n' "$SHELLCHECK" "$@"
