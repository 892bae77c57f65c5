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
            clients,
            embedded,
            tools,
            commands,
            load,
            model,
            seeds,
            seeds2,
            seeds3,
            seeds4,
            lifecycle,
            layouts,
            random,
            node22,
            node26,
            mutants,
            mutants2,
            sim-mutants,
            fuzz,
            harper-upgrade,
            kills,
            changes,
            network,
            partitions,
            soak,
          ]
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          # The compatibility tests build the releases from the history.
          fetch-depth: 0
      - uses: ./.github/actions/setup
        with:
          node: '24'
      # Each run takes the next 500 seeds. Power cuts and partitions need root.
      - run: |
          seed=${SEED_INPUT:-$((GITHUB_RUN_NUMBER * 500 + 1))}
          sudo --preserve-env=EXPECTED_SKIPS env "PATH=$PATH" CI=true FAIL_ON_SKIP=1 "SEED=$seed" .ci/nightly "$PART"
        env:
          # The development engine runs only on Node.js 20, so its tests are skipped.
          EXPECTED_SKIPS: its binary crashes under Node.js
          PART: ${{ matrix.part }}
          SEED_INPUT: ${{ inputs.seed }}
