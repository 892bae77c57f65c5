name: Nightly

on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:
    inputs:
      seed:
        description: The first seed, to repeat an earlier night
        required: false

permissions:
  contents: read

jobs:
  part:
    name: ${{ matrix.part }}
    runs-on: ubuntu-24.04
    timeout-minutes: 40
    strategy:
      fail-fast: false
      matrix:
        part:
          [
            runtimes,
            harper,
            releases,
            faults,
            recovery,
            contract,
            embedded,
            tools,
            commands,
            load,
            seeds,
            seeds2,
            random,
          ]
    steps:
      - uses: actions/checkout@v4
        with:
          # The compatibility tests build the releases from the history.
          fetch-depth: 0
      - uses: ./.github/actions/setup
        with:
          node: '24'
      # Each run takes the next 500 seeds. Power cuts and partitions need root.
      - run: |
          seed=${SEED_INPUT:-$((GITHUB_RUN_NUMBER * 500 + 1))}
          sudo env "PATH=$PATH" CI=true FAIL_ON_SKIP=1 "NIGHTLY_SEED=$seed" .ci/nightly "$PART"
        env:
          PART: ${{ matrix.part }}
          SEED_INPUT: ${{ inputs.seed }}
