name: ci

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  ci:
    runs-on: ubuntu-latest
    container:
      image: golang:1.27-bookworm
      options: --privileged # the judge of the engines mounts its disks
    timeout-minutes: 60
    env:
      GOTOOLCHAIN: auto # the version in go.mod
      # Each run on main takes another sample of the long loops.
      TIKV_REPAIR_SAMPLE: ${{ github.event_name == 'push' && github.run_number || '' }}
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # packages take their version from the tags
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: ./.github/actions/languages
      - run: .ci/run
