#!/usr/bin/env bash
# Puts the tools under target/tools on PATH. The scripts of this folder source it from the repository's root.
tools=$PWD/target/tools
export PATH=$tools/bin:$tools/cargo-deny/bin:$tools/cargo-nextest/bin:$tools/node/bin:$PATH

# Installs packages from conda-forge. Arguments: their folder in target/tools, and the packages.
conda_install() {
  if ! command -v micromamba >/dev/null; then
    echo "micromamba is missing: it installs ${*:2} from conda-forge" >&2
    return 1
  fi
  micromamba create --quiet --yes --override-channels --channel conda-forge --prefix "$tools/$1" "${@:2}"
}
