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
    name: .ci/run
    runs-on: ubuntu-26.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          # The compatibility tests build the releases from the history.
          fetch-depth: 0
      - uses: ./.github/actions/setup
        with:
          node: '26'
      # Power cuts and partitions need root.
      - run: sudo env "PATH=$PATH" CI=true FAIL_ON_SKIP=1 .ci/run

  quick:
    name: quick files on ${{ matrix.name }}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        include:
          - { name: the oldest Node.js, runner: ubuntu-26.04, node: '26.0' }
          - { name: arm64, runner: ubuntu-26.04-arm, node: '26' }
          - { name: macOS, runner: macos-26, node: '26' }
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/setup-node@820762786026740c76f36085b0efc47a31fe5020 # v7.0.0
        with:
          node-version: ${{ matrix.node }}
      - if: runner.os == 'Linux'
        name: Install the programs that the quick tests use
        run: |
          sudo apt-get update
          sudo apt-get install -y --no-install-recommends prometheus valkey-server
      - run: npm ci && npm test -- --job quick
        env:
          ALL_ROUNDS: '0'
          FAIL_ON_SKIP: ${{ runner.os == 'Linux' && '1' || '' }}
          # The binding that these tests are about has no binary for Linux on arm64.
          EXPECTED_SKIPS: ${{ runner.arch == 'ARM64' && 'nxtedition' || '' }}
