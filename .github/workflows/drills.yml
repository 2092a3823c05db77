# Runs all drills on one Debian release, in the parts that `npm run drills -- --help` lists.
name: Drills

on:
  workflow_call:
    inputs:
      debian:
        type: number
        required: true

permissions:
  contents: read

jobs:
  part:
    strategy:
      fail-fast: false
      matrix:
        # test/runner/drill-parts.test.ts fails if this list is incomplete.
        part: [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14]
    uses: ./.github/workflows/lab.yml
    with:
      name: drills-${{ inputs.debian }}-${{ matrix.part }}
      command: npm run drills -- --debian ${{ inputs.debian }} --part ${{ matrix.part }}
