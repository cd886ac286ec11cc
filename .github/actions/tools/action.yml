name: Tools
description: Installs .NET, Node.js and micromamba. The make targets install everything else.
inputs:
  sdk:
    description: The file that selects the .NET SDK, in the format of global.json.
    default: global.json
runs:
  using: composite
  steps:
    - uses: actions/setup-dotnet@26b0ec14cb23fa6904739307f278c14f94c95bf1 # v5.4.0
      with:
        global-json-file: ${{ inputs.sdk }}
    - uses: actions/setup-node@a0853c24544627f65ddf259abe73b1d18a591444 # v5.0.0
      with:
        node-version: 26
    - uses: mamba-org/setup-micromamba@add3a49764cedee8ee24e82dfde87f5bc2914462 # v2.0.7
      with:
        micromamba-version: 2.9.0-0
        init-shell: none
    - shell: bash
      run: git config --global --add safe.directory "$GITHUB_WORKSPACE" && git config --global --add safe.directory "$GITHUB_WORKSPACE/.git"
