# Runs `.ci/run --all`: every night on the main branch, and for the release workflow on its tag.
name: Nightly

on:
  schedule:
    - cron: '43 1 * * *'
  workflow_call:

permissions:
  contents: read

jobs:
  all:
    uses: ./.github/workflows/ci.yml
    with:
      all: true
