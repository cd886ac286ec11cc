# A tag creates a draft release. A person pushes its images and publishes it (RELEASING.md).
name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  build:
    timeout-minutes: 90
    env:
      REPOSITORY: ${{ vars.REPOSITORY }}
      DOCS_URL: ${{ vars.DOCS_URL }}
      DOWNLOAD_URL: ${{ github.server_url }}/${{ github.repository }}/releases/download/${{ github.ref_name }}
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
        with:
          sdk: eng/release/sdk.json
      - name: Check the tag, the variables and the SDK
        run: |
          : "${REPOSITORY:?set this variable of the repository}" "${DOCS_URL:?set this variable of the repository}"
          grep -F "<Version>${GITHUB_REF_NAME#v}</Version>" Directory.Build.props ||
            { echo "the tag differs from the version in Directory.Build.props"; exit 1; }
          grep -F "\"$(dotnet --version)\"" eng/release/sdk.json || { echo "the SDK differs from eng/release/sdk.json"; exit 1; }
      - run: make release
      - run: make release-check
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: release
          path: artifacts/release
          compression-level: 0
  draft:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@634f93cb2916e3fdff6788551b99b062d0335ce0 # v5.0.0
        with:
          name: release
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --generate-notes ./*
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
