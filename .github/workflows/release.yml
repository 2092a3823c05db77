# Publishes the files of `npm run release` for a tag such as v1.2.3, after all tests have passed.
name: Release

on:
  push:
    tags: ['v*']

permissions:
  contents: read

jobs:
  tests:
    uses: ./.github/workflows/ci.yml

  build:
    needs: tests
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container: debian:12
    steps:
      - name: Install the tools
        run: apt-get update && apt-get install --yes --no-install-recommends apt-utils ca-certificates git gnupg npm rpm
      - uses: actions/checkout@v4.2.2
        with:
          persist-credentials: false
      - name: Make the packages and the repository
        run: npm run release -- "$GITHUB_REF_NAME"
        env:
          RELEASE_KEY: ${{ secrets.RELEASE_KEY }}
      - uses: actions/upload-artifact@v4.6.2
        with:
          name: release
          path: |
            build/release/
            build/release-notes.md
          if-no-files-found: error

  # Only this job may write, and it runs none of the project's code.
  publish:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4.3.0
        with:
          name: release
      - name: Publish
        run: gh release create "$GITHUB_REF_NAME" --verify-tag --notes-file release-notes.md release/*
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
