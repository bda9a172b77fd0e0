# Runs the jobs of tests/release-steps.txt that take too long for each push.
name: weekly
on:
  schedule:
    - cron: "43 2 * * 0"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    strategy:
      fail-fast: false
      matrix:
        job: [shipped, upgrade,  going-back, simulators, new-seeds, properties, planted, long-runs, drill, real-apps, two-servers, packages, emulated, hosts, services, sites]
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          # The releases are built from the history.
          fetch-depth: 0
      # Some tests run programs as other users, who must get to them.
      - run: chmod a+x "$HOME"
      - run: scripts/setup
      - run: sudo env "PATH=$PATH" "HOME=$HOME" scripts/release-check ${{ matrix.job }}
