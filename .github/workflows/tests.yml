# Runs the job `push` of tests/release-steps.txt: the check before a push, and what needs the network.
name: tests
on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 4 * * 1"
permissions:
  contents: read
jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          # The upgrade test builds the former version from the history.
          fetch-depth: 0
      - uses: actions/setup-node@49933ea5288caeca8642d1e84afbd3f7d6820020 # v4.4.0
        with:
          node-version: 26
      # Some tests run programs as other users, who must get to them.
      - run: chmod a+x "$HOME"
      # Root has networks and disks for the tests; cargo is the runner's.
      - run: sudo env "PATH=$PATH" "HOME=$HOME" scripts/release-check push
