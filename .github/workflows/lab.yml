# Runs one command on a fresh Debian that can hold a lab. It keeps the package, and the evidence of a failure.
name: Lab

on:
  workflow_call:
    inputs:
      name:
        description: A name for the artifacts, unique within a run
        type: string
        required: true
      command:
        type: string
        required: true

permissions:
  contents: read

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    container:
      image: debian:12
      # The hosts of the lab are namespaces with mounts of their own.
      options: --privileged --init
    steps:
      - name: Install the tools
        run: apt-get update && apt-get install --yes --no-install-recommends ca-certificates git gnupg npm zstd
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          persist-credentials: false
      # The cache action drops the extended attributes in which overlays mark their directories, so it gets an archive.
      - id: cache
        uses: actions/cache@5a3ec84eff668545956fd18022155c47e93e2684 # v4.2.3
        with:
          path: lab-cache.tar
          key: lab-${{ inputs.name }}-${{ hashFiles('test/lab/layer/**', 'test/lab/**/image/**') }}
      - name: Unpack the layers of the lab
        if: steps.cache.outputs.cache-hit == 'true'
        run: tar --extract --xattrs --xattrs-include='*' --numeric-owner --file lab-cache.tar && rm lab-cache.tar
      - name: Run
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          bash -c "$COMMAND"
        env:
          COMMAND: ${{ inputs.command }}
      - name: Pack the layers of the lab
        if: steps.cache.outputs.cache-hit != 'true'
        run: mkdir -p .cache/lab && tar --create --xattrs --xattrs-include='*' --numeric-owner --file lab-cache.tar .cache/lab
      - name: Keep the package
        if: inputs.name == 'ci'
        uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: ganeti-ha-deb
          path: build/*.deb
          if-no-files-found: error
      - name: Keep the logs and the evidence of a failure
        if: failure()
        uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: evidence-${{ inputs.name }}
          include-hidden-files: true
          path: |
            build/*.log
            build/*.tsv
            .lab/*/evidence
