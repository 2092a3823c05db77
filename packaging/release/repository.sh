#!/bin/sh
# Makes an apt repository of the packages in a folder, and adds checksums. Needs apt-utils. sign.sh signs the result.
# The repository is flat, because the files of a release on GitHub have no folders.

set -eu
cd "$1"
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
rm -f Packages Release InRelease SHA256SUMS SHA256SUMS.asc ganeti-ha.asc

apt-ftparchive packages . >Packages
# It is written elsewhere, or it would list itself.
apt-ftparchive -o APT::FTPArchive::Release::Origin=ganeti-ha -o APT::FTPArchive::Release::Label=ganeti-ha \
  -o APT::FTPArchive::Release::Architectures=amd64 release . >"$work/Release"
cp "$work/Release" .
sha256sum -- * >"$work/SHA256SUMS"
cp "$work/SHA256SUMS" .
