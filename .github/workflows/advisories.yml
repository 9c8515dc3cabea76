# Compares Cargo.lock with RustSec's advisories. A new advisory needs no commit of ours, so this runs daily.
name: Advisories

on:
  schedule:
    - cron: '17 5 * * *'
  push:
    branches: [main]
    paths: [Cargo.lock, .cargo/deny.toml]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: cargo install cargo-deny@0.20.2 --debug --locked
      - run: cargo deny --locked --workspace check advisories
