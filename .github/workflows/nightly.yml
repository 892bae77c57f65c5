name: Nightly

on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:
    inputs:
      seed:
        description: The seed, to repeat an earlier night
        required: false

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-26.04
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - id: list
        run: echo "names=$(node scripts/jobs.js | cut -d ' ' -f 1 | jq -Rnc '[inputs]')" >>"$GITHUB_OUTPUT"

  job:
    name: ${{ matrix.job }}
    needs: list
    runs-on: ubuntu-26.04
    timeout-minutes: 130
    strategy:
      fail-fast: false
      matrix:
        job: ${{ fromJSON(needs.list.outputs.names) }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          # The compatibility tests build the releases from the history.
          fetch-depth: 0
      - uses: ./.github/actions/setup
        with:
          node: '26'
      # Power cuts and partitions need root. The last step prints the row for .ci/results.tsv.
      - run: sudo env "PATH=$PATH" CI=true "SEED=$SEED" node scripts/jobs.js "$JOB"
        env:
          JOB: ${{ matrix.job }}
          SEED: ${{ inputs.seed }}
      - if: always()
        run: git diff .ci/results.tsv
