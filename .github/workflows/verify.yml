name: Verify
on:
  schedule:
    - cron: "17 2 * * 0"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  list:
    runs-on: ubuntu-24.04
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
      - id: list
        # The part "large" needs more memory than a runner has.
        run: |
          parts=$(make --silent --eval "parts: ; @echo \$(filter-out large,\$(PARTS))" parts | jq -Rc 'split(" ")')
          echo "parts=$parts" >>"$GITHUB_OUTPUT"
  verify:
    needs: list
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.list.outputs.parts) }}
    timeout-minutes: 120
    runs-on: ubuntu-24.04
    container:
      image: buildpack-deps:bookworm@sha256:c82cc01646f8d244ddc4f095488f261cef7634d445dc5829fc67215bbec98ab8
      options: --privileged --init --cgroupns=host
      volumes: ["/dev:/dev", "/lib/modules:/lib/modules", "/mnt:/var/tmp", /tmp]
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/tools
      - run: make verify
        env:
          PARTS: ${{ matrix.part }}
