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

# Succeeds if Rust's standard library for this target is installed.
has_target() { [ -d "$(rustc --print target-libdir --target "$1")" ]; }

# Installs Zig and cargo-zigbuild, and puts them first on PATH.
use_zig() {
  local zig_version=0.17.1 zigbuild_version=0.25.1
  local zig=$tools/zig-$zig_version-$zigbuild_version
  if [ ! -x "$zig/bin/cargo-zigbuild" ]; then
    python3 -m venv "$zig"
    "$zig/bin/pip" install --quiet --disable-pip-version-check ziglang==$zig_version cargo-zigbuild==$zigbuild_version
  fi
  export PATH=$zig/bin:$PATH ZIG_GLOBAL_CACHE_DIR=$zig/cache CARGO_ZIGBUILD_CACHE_DIR=$zig/cache
}
