# Runs `make example` and `make cluster` on arm64 macOS, with the system's own make, bash and tools.
name: macOS

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

jobs:
  example:
    runs-on: macos-15
    timeout-minutes: 45
    env:
      RUSTUP_TOOLCHAIN: '1.100'
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: make example
      - name: make cluster serves, and ends with make
        timeout-minutes: 20
        run: |
          make cluster DATA="$RUNNER_TEMP/data" >"$RUNNER_TEMP/cluster.log" 2>&1 &
          make=$!
          trap 'cat "$RUNNER_TEMP/cluster.log"' EXIT
          until grep -q '^Ready' "$RUNNER_TEMP/cluster.log"; do kill -0 "$make"; sleep 1; done
          target/debug/billingctl cluster status
          kill -s KILL "$make"
          until grep -q 'the data stays in' "$RUNNER_TEMP/cluster.log"; do sleep 1; done
