# A tag v1.2.3 becomes a release: for each kind of processor an archive, laid out as it is installed, a Debian
# package, an rpm and their checksums. They are published only if the programs in them pass the tests.
name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: write
jobs:
  archive:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          # The upgrade tests build the earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      # What a node says that it runs, and what others ask for, is this number.
      - run: grep -qx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      # The programs run wherever the C library is at least as new as the one they were built with.
      # A container keeps that version fixed when GitHub retires a runner.
      - name: build on Ubuntu 22.04
        run: |
          docker run --rm --volume "$PWD:/source" --workdir /source --volume "$(rustc --print sysroot):/rust:ro" \
            --env CARGO_TARGET_DIR=target/shipped --env "SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)" ubuntu:22.04 sh -ec '
              apt-get update -qq
              apt-get install -y -qq --no-install-recommends build-essential ca-certificates rpm
              PATH=/rust/bin:$PATH make dist
            '
      - name: unpack what is shipped
        run: |
          mkdir "$RUNNER_TEMP/shipped"
          tar -xzf target/shipped/dist/*.tar.gz -C "$RUNNER_TEMP/shipped" --strip-components=1
          echo "PROGRAMS=$RUNNER_TEMP/shipped/usr/bin" >>"$GITHUB_ENV"
          echo "PACKAGE=$(echo "$PWD"/target/shipped/dist/*.deb)" >>"$GITHUB_ENV"
      # Some tests run programs as other users, who must get to them.
      - run: chmod a+x "$HOME"
      - run: scripts/setup
      - name: test what is shipped
        run: |
          as_root() { sudo env "PATH=$PATH" "HOME=$HOME" "PROGRAMS=$PROGRAMS" "PACKAGE=$PACKAGE" "$@"; }
          as_root scripts/release-check shipped upgrade
          if as_root tests/system/support/can-boot target/package; then
            as_root scripts/release-check package rpm
          fi
      - name: publish
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          gh release create "$GITHUB_REF_NAME" --verify-tag --generate-notes || true
          # Each kind of processor has its own checksums. The directory belongs to the container's root.
          sudo mv target/shipped/dist/SHA256SUMS "target/shipped/dist/SHA256SUMS-$(uname -m)"
          gh release upload "$GITHUB_REF_NAME" target/shipped/dist/*
