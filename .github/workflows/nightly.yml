name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  nightly:
    strategy:
      fail-fast: false
      matrix:
        stage: [clusters, fleet, hosts, browser, tour, dist, race, outages, long, suites]
    runs-on: ubuntu-latest
    container:
      image: golang:1.27-bookworm
      options: --privileged # fleet and hosts create namespaces
    timeout-minutes: 360
    env:
      GOTOOLCHAIN: auto # the version in go.mod
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # packages take their version from the tags
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: ./.github/actions/languages
      - run: .ci/nightly ${{ matrix.stage }}

  # Only here: it needs Go's database of vulnerabilities, and its verdict changes without a commit.
  govulncheck:
    runs-on: ubuntu-latest
    container:
      image: golang:1.27-bookworm
    timeout-minutes: 30
    env:
      GOTOOLCHAIN: auto
      GOFLAGS: -buildvcs=false
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: go run golang.org/x/vuln/cmd/govulncheck@v1.11.0 ./cmd/tikv-repair
