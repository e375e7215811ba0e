name: Default versions

on:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 180
    container:
      image: debian:13
      # The tests boot hosts in their own namespaces.
      # They keep their files in /dev/shm if it is large enough, which Docker's default of 64 MiB is not.
      options: --privileged --shm-size=10g
    steps:
      - name: Install the prerequisites
        run: |
          apt-get update
          apt-get install --no-install-recommends --yes ca-certificates git make python3
      - uses: actions/checkout@v6
        with:
          # One test starts with a cluster of an earlier release from the history.
          fetch-depth: 0
          persist-credentials: false
      - name: Download the default versions, and run clusters with them
        run: |
          git config --global --add safe.directory "${GITHUB_WORKSPACE}"
          make test-default-versions
  superseded:
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - name: Fail if a default has a newer patch release
        run: .ci/superseded
