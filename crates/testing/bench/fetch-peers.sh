#!/usr/bin/env bash
# Unpacks etcd and NATS from Debian's unstable suite into target/peers, and installs nothing. Debian's
# stable suite has versions that are years older. Needs the package sources of a Debian machine.
set -euo pipefail
cd "$(dirname "$0")/../../.."
folder=$PWD/target/peers
if [ -x "$folder/usr/bin/etcd" ] && [ -x "$folder/usr/sbin/nats-server" ]; then exit; fi
if [ ! -e /usr/share/keyrings/debian-archive-keyring.gpg ]; then
  command -v etcd && command -v nats-server && exit
  echo "this is no Debian: put etcd and nats-server on the PATH" >&2
  exit 1
fi
crates/billing-server/packaging/unpack-unstable "$folder" etcd-server nats-server
