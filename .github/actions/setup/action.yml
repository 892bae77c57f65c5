name: Set up the toolchains
description: Installs what .ci/install_tools and the tests expect on the PATH.
inputs:
  node:
    description: The version of Node.js
    required: true
runs:
  using: composite
  steps:
    - uses: actions/setup-node@v4
      with:
        node-version: ${{ inputs.node }}
    - uses: actions/setup-go@v5
      with:
        go-version: stable
        cache: false
    - uses: actions/setup-python@v5
      with:
        python-version: '3.11'
    - uses: mamba-org/setup-micromamba@v2
    # The tests run as root, and git refuses the repository of another user.
    - run: sudo git config --system --add safe.directory "$GITHUB_WORKSPACE"
      shell: bash
