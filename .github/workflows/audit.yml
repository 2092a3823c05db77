# Each day and before a release: looks for known vulnerabilities in the code that the package bundles.
name: Audit

on:
  schedule:
    - cron: '43 5 * * *'
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

jobs:
  audit:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          persist-credentials: false
      - run: npm ci --ignore-scripts --no-audit
      - name: Check the bundled Node.js
        run: packaging/release/check-node.sh
      - name: Check the bundled npm packages
        if: ${{ !cancelled() }}
        run: npm audit --omit=dev
