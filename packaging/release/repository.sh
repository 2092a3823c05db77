#!/bin/sh
# Makes an apt repository of the packages in a folder, and adds checksums. Needs apt-utils, and gnupg to sign.
# The repository is flat, because the files of a release on GitHub have no folders.
# RELEASE_KEY: a secret key without a passphrase, from `gpg --armor --export-secret-keys`. Empty: nothing is signed.

set -eu
cd "$1"
work=$(mktemp -d)
export GNUPGHOME="$work"
trap '[ -z "${RELEASE_KEY:-}" ] || gpgconf --kill gpg-agent; rm -r "$work"' EXIT
rm -f Packages Release InRelease SHA256SUMS SHA256SUMS.asc ganeti-ha.asc

apt-ftparchive packages . >Packages
# It is written elsewhere, or it would list itself.
apt-ftparchive -o APT::FTPArchive::Release::Origin=ganeti-ha -o APT::FTPArchive::Release::Label=ganeti-ha \
  -o APT::FTPArchive::Release::Architectures=amd64 release . >"$work/Release"
cp "$work/Release" .
sha256sum -- * >"$work/SHA256SUMS"
cp "$work/SHA256SUMS" .

[ -n "${RELEASE_KEY:-}" ] || exit 0
printf '%s\n' "$RELEASE_KEY" | gpg --batch --quiet --import
gpg --batch --digest-algo SHA512 --clearsign --output InRelease Release
gpg --batch --digest-algo SHA512 --armor --detach-sign SHA256SUMS
gpg --batch --armor --export --output ganeti-ha.asc
