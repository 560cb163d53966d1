# New random input. No release waits for these jobs, because their result changes without a commit.
name: search

on:
  schedule:
    - cron: "17 14 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  search:
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: simulators
            command: make search
          - name: fuzz
            command: make fuzz FUZZTIME=60s
          - name: long
            command: TIKV_REPAIR_SEARCH=1 TIKV_REPAIR_SEED=$(date +%s) .ci/nightly long
          - name: suites
            command: TIKV_REPAIR_SEED=$(date +%s) .ci/nightly suites
    runs-on: ubuntu-latest
    container:
      image: golang:1.27-bookworm
      options: --privileged # the judge of the engines mounts its disks
    timeout-minutes: 360
    env:
      GOTOOLCHAIN: auto # the version in go.mod
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: ./.github/actions/languages
      - run: ${{ matrix.command }}
