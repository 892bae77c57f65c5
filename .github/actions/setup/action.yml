name: Set up the toolchains
description: Installs what .ci/install_tools and the tests expect on the PATH.
inputs:
  node:
    description: The version of Node.js
    required: true
runs:
  using: composite
  steps:
    - uses: actions/setup-node@820762786026740c76f36085b0efc47a31fe5020 # v7.0.0
      with:
        node-version: ${{ inputs.node }}
    - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
      with:
        go-version: '1.27'
        cache: false
    - uses: actions/setup-python@5fda3b95a4ea91299a34e894583c3862153e4b97 # v7.0.0
      with:
        python-version: '3.15'
    - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
    # The tests run as root, and git refuses the repository of another user.
    - run: sudo git config --system --add safe.directory "$GITHUB_WORKSPACE"
      shell: bash
