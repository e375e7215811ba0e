name: Long tests

on:
  schedule:
    - cron: "7 1 * * 0"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  shard:
    runs-on: ubuntu-latest
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        shard:
          - workstation
          - shell-1
          - shell-2
          - hosts-1
          - hosts-2
          - hosts-3
          - hosts-4
          - hosts-5
          - hosts-6
          - recovery-1
          - recovery-2
          - older-kubernetes
    container:
      # Some long tests need Debian's packer, which Debian 13 does not have.
      image: debian:12
      # The tests boot hosts in their own namespaces.
      options: --privileged
    steps:
      - name: Install the prerequisites
        run: |
          apt-get update
          apt-get install --no-install-recommends --yes ca-certificates git make python3
      - uses: actions/checkout@v6
        with:
          # The compatibility tests run the earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - name: Run the shard
        env:
          SHARDS: ${{ matrix.shard }}
        run: |
          git config --global --add safe.directory "${GITHUB_WORKSPACE}"
          make test-long
      - uses: actions/upload-artifact@v6
        if: ${{ !cancelled() }}
        with:
          name: ${{ matrix.shard }}
          path: .shards/*
          include-hidden-files: true
