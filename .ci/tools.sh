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

# Installs Rust with its library's source and its library for macOS, Zig and cargo-zigbuild, and puts them first on PATH.
# conda-forge's newest Rust is older than the manifests' rust-version, so its builds pass --ignore-rust-version.
use_cross_tools() {
  local rust_version=1.96.0 zig_version=0.17.1 zigbuild_version=0.25.1
  local rust=$tools/cross-rust-$rust_version zig=$tools/zig-$zig_version-$zigbuild_version
  if [ ! -d "$rust/lib/rustlib/src" ]; then
    conda_install "${rust##*/}" rust=$rust_version rust-src=$rust_version rust-std-aarch64-apple-darwin=$rust_version
  fi
  if [ ! -x "$zig/bin/cargo-zigbuild" ]; then
    python3 -m venv "$zig"
    "$zig/bin/pip" install --quiet --disable-pip-version-check ziglang==$zig_version cargo-zigbuild==$zigbuild_version
  fi
  export PATH=$zig/bin:$rust/bin:$PATH RUSTC=$rust/bin/rustc CARGO=$rust/bin/cargo
  export ZIG_GLOBAL_CACHE_DIR=$zig/cache CARGO_ZIGBUILD_CACHE_DIR=$zig/cache
}
