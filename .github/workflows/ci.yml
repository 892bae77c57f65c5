name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  full:
    name: .ci/run on Node.js ${{ matrix.node }}
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        # The oldest version that the linters support, and the recommended one.
        node: ['20.19', '24']
    steps:
      - uses: actions/checkout@v4
        with:
          # The compatibility tests build the releases from the history.
          fetch-depth: 0
      - uses: ./.github/actions/setup
        with:
          node: ${{ matrix.node }}
      # Power cuts and partitions need root.
      - run: sudo env "PATH=$PATH" CI=true FAIL_ON_SKIP=1 .ci/run

  quick:
    name: npm test on ${{ matrix.name }}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        include:
          - { name: the oldest Node.js, runner: ubuntu-24.04, node: '20.15' }
          - { name: arm64, runner: ubuntu-24.04-arm, node: '24' }
          - { name: macOS, runner: macos-15, node: '24' }
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: ${{ matrix.node }}
      - if: runner.os == 'Linux'
        name: Install the programs that the quick tests use
        run: |
          sudo apt-get update
          sudo apt-get install -y --no-install-recommends prometheus valkey-server
      - run: npm ci && npm test
        env:
          FAIL_ON_SKIP: ${{ runner.os == 'Linux' && '1' || '' }}
          # The binding that these tests are about has no binary for Linux on arm64.
          EXPECTED_SKIPS: ${{ runner.arch == 'ARM64' && 'nxtedition' || '' }}
