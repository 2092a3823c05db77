# Publishes the tested package for a tag such as v1.2.3. See packaging/release/README.md.
name: Release

on:
  push:
    tags: ['v*']

permissions:
  contents: read

jobs:
  tests:
    uses: ./.github/workflows/ci.yml

  audit:
    uses: ./.github/workflows/audit.yml

  assemble:
    needs: [tests, audit]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container: debian:12
    steps:
      - name: Install the tools
        run: apt-get update && apt-get install --yes --no-install-recommends apt-utils ca-certificates git npm rpm
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          persist-credentials: false
      - uses: actions/download-artifact@d3f86a106a0bac45b974a628896c90dbdf5c8093 # v4.3.0
        with:
          name: ganeti-ha-deb
          path: build
      - name: Make the rpm and the repository from the tested package
        run: npm run release -- "$GITHUB_REF_NAME"
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: unsigned
          path: |
            build/release/
            build/release-notes.md
          if-no-files-found: error

  # The key gives root on every node that installs the package, so this job must never run npm code.
  sign:
    needs: assemble
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    environment: release
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          persist-credentials: false
      - uses: actions/download-artifact@d3f86a106a0bac45b974a628896c90dbdf5c8093 # v4.3.0
        with:
          name: unsigned
          path: build
      - uses: actions/download-artifact@d3f86a106a0bac45b974a628896c90dbdf5c8093 # v4.3.0
        with:
          name: ganeti-ha-deb
          path: tested
      - name: Compare the package with the tested one
        run: cmp tested/*.deb build/release/*.deb
      - name: Sign
        run: packaging/release/sign.sh build/release SECURITY.md
        env:
          RELEASE_KEY: ${{ secrets.RELEASE_KEY }}
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: signed
          path: build/
          if-no-files-found: error

  # Only this job may write, and it runs none of the project's code.
  publish:
    needs: sign
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      attestations: write
      contents: write
      id-token: write
    steps:
      - uses: actions/download-artifact@d3f86a106a0bac45b974a628896c90dbdf5c8093 # v4.3.0
        with:
          name: signed
      - uses: actions/attest-build-provenance@e8998f949152b193b063cb0ec769d69d929409be # v2
        with:
          subject-path: release/*
      - name: Publish
        run: gh release create "$GITHUB_REF_NAME" --verify-tag --notes-file release-notes.md release/*
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
