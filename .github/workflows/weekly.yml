# Checks that take too long for each push.
name: weekly
on:
  schedule:
    - cron: "43 2 * * 0"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  planted:
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
      # Some tests run programs as other users, who must get to them.
      - run: chmod a+x "$HOME"
      - run: scripts/setup
      # Some bugs are found only by tests that need root.
      - run: sudo env "PATH=$PATH" "HOME=$HOME" make planted
  upgrade:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          # The releases are built from the history.
          fetch-depth: 0
      - run: make test-upgrade RUNS=3
  former-releases:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        release: [5a7a675, b27f6bd, c873e46]
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          fetch-depth: 0
      # Some tests run programs as other users, who must get to them.
      - run: chmod a+x "$HOME"
      - run: scripts/setup
      - run: sudo env "PATH=$PATH" "HOME=$HOME" make test-former test-going-back HOSTS=netns FROM=${{ matrix.release }}
  containers:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          fetch-depth: 0
      - run: sudo env "PATH=$PATH" "HOME=$HOME" make test-hosts test-rpm test-containers test-service test-replace
  services:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
      - run: sudo env "PATH=$PATH" "HOME=$HOME" make test-service-add test-service-parts
  site:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
      - run: sudo env "PATH=$PATH" "HOME=$HOME" make test-wordpress
  manual:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
      - run: scripts/setup
      - run: sudo env "PATH=$PATH" "HOME=$HOME" make test-manual
  simulators:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
      - run: make sim model fuzz
  new-seeds:
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
      # It also fails if some request, fault or trial was never drawn.
      - run: make sim-hour
  properties:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
      - run: make properties RUNS=20
  demo:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
      - run: make demo stop
