# The tests need Debian 12's packages, and root for loop devices, mounts and network namespaces.
name: CI
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true
jobs:
  test:
    timeout-minutes: 90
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
      - run: make test
      - run: make lint
      - run: make docs
