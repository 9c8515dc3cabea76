#!/usr/bin/env bash
# Unpacks etcd and NATS from Debian's unstable suite into target/peers, and installs nothing. Debian's
# stable suite has versions that are years older. Needs the package sources of a Debian machine.
set -euo pipefail
cd "$(dirname "$0")/../../.."
folder=$PWD/target/peers
if [ -x "$folder/usr/bin/etcd" ] && [ -x "$folder/usr/sbin/nats-server" ]; then exit; fi
keys=/usr/share/keyrings/debian-archive-keyring.gpg
if [ ! -e "$keys" ]; then
  command -v etcd && command -v nats-server && exit
  echo "this is no Debian: put etcd and nats-server on the PATH" >&2
  exit 1
fi
mkdir -p "$folder/apt/lists/partial" "$folder/apt/archives/partial"
# The mirror that this machine uses already.
mirror=$(apt-get indextargets --format "\$(REPO_URI)" 'Created-By: Packages' | head -1)
echo "deb [signed-by=$keys] $mirror unstable main" >"$folder/apt/sources.list"
apt() {
  apt-get -qq -o Dir::Etc::sourcelist="$folder/apt/sources.list" -o Dir::Etc::sourceparts=/dev/null \
    -o Dir::State::lists="$folder/apt/lists" -o Dir::Cache="$folder/apt" -o APT::Sandbox::User=root "$@"
}
apt update
cd "$folder/apt/archives"
apt download etcd-server nats-server
for package in *.deb; do dpkg -x "$package" "$folder"; done
rm -rf "$folder/apt"
