# Runs .ci/run on a fresh Debian, and keeps the package.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  actionlint:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v4.2.2
        with:
          persist-credentials: false
      - uses: docker://rhysd/actionlint:1.7.12

  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: debian:12
      # The hosts of the lab are namespaces with mounts of their own.
      options: --privileged --init
    steps:
      - name: Install git and npm
        run: apt-get update && apt-get install --yes --no-install-recommends ca-certificates git npm
      - uses: actions/checkout@v4.2.2
        with:
          persist-credentials: false
      - name: Lint, types, tests, demo and drills
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          .ci/run
      - name: Keep the package
        uses: actions/upload-artifact@v4.6.2
        with:
          name: ganeti-ha-deb
          path: build/*.deb
          if-no-files-found: error
      - name: Keep the logs of a failure
        if: failure()
        uses: actions/upload-artifact@v4.6.2
        with:
          name: logs
          path: build/**/*.log
