# Builds the files of a release for a tag such as v0.9.0, and attaches them to the tag's release.
# docs/reference/releases.md describes them.
name: Release

on:
  push:
    tags: ['v*']

permissions: {}

jobs:
  # Last night's run has tested another commit, so the tag gets its own.
  nightly:
    uses: ./.github/workflows/nightly.yml
    permissions:
      contents: read

  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    permissions:
      contents: read
    # The programs need the builder's glibc or a newer one, so they are built on Debian 12.
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: make release-check
        env:
          TAG: ${{ github.ref_name }}
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - run: >-
          apt-get update && apt-get install --yes --no-install-recommends dpkg-dev python3-venv
          default-jdk-headless maven libgoogle-gson-java junit5 libsurefire-java
          libmaven-compiler-plugin-java libmaven-jar-plugin-java libmaven-resources-plugin-java
      - run: rustup component add llvm-tools
      # Without its tool `profiled` fails, while `dist` and `deb` would pack a slower billingd.
      - run: make profiled dist deb wheel npm jar
        env:
          DEBFULLNAME: ${{ vars.DEBFULLNAME }}
          DEBEMAIL: ${{ vars.DEBEMAIL }}
      - uses: actions/upload-artifact@v4
        with:
          name: build
          if-no-files-found: error
          retention-days: 7
          path: |
            target/dist
            target/deb
            target/wheel
            target/npm
            target/jar

  # Builds the optimized programs for pip and npm, and charges with the very files that are attached.
  billingd-bin:
    # The programs have never run on macOS, so a failure there must not hold back the Linux files.
    continue-on-error: ${{ matrix.platforms == 'darwin-arm64' }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - {runner: ubuntu-24.04, platforms: linux-x64 linux-arm64, targets: 'x86_64-unknown-linux-musl,aarch64-unknown-linux-musl'}
          - {runner: macos-15, platforms: darwin-arm64, targets: aarch64-apple-darwin}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - if: runner.os == 'Linux'
        run: sudo apt-get update && sudo apt-get install --yes --no-install-recommends python3-venv qemu-user
      - run: rustup toolchain install 1.100 --profile minimal --no-self-update --target '${{ matrix.targets }}' && rustup default 1.100
      - run: make test-billingd-bin PLATFORMS='${{ matrix.platforms }}'
      - uses: actions/upload-artifact@v4
        with:
          name: billingd-bin-${{ runner.os }}
          if-no-files-found: error
          retention-days: 7
          path: target/billingd-bin

  # Runs outside a container, because it needs the runner's Docker.
  image:
    needs: [build, billingd-bin]
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          name: build
          path: target
      - uses: actions/download-artifact@v4
        with:
          pattern: billingd-bin-*
          merge-multiple: true
          path: target/billingd-bin
      - name: Unpack the archive, whose programs go into the image
        run: mkdir target/unpacked && tar -xf target/dist/*.tar.gz -C target/unpacked --strip-components 1
      - run: make image PROGRAMS=target/unpacked/bin NOTICES=target/unpacked/THIRD-PARTY-LICENSES
      - run: make checksums
      - uses: actions/upload-artifact@v4
        with:
          name: assets
          if-no-files-found: error
          retention-days: 7
          path: target/assets

  # The only job that may write. It runs no code of the repository or of its dependencies.
  publish:
    needs: [image, nightly]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: assets
      - run: sha256sum --check SHA256SUMS
      - name: Attach the files to the tag's release, or to a new draft
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
          TAG: ${{ github.ref_name }}
        run: |
          gh release view "$TAG" >/dev/null ||
            gh release create "$TAG" --draft --verify-tag --title "billingd $TAG" --notes 'See docs/CHANGELOG.md.'
          gh release upload --clobber "$TAG" ./*
