name: CI

on:
  push:
    branches: [main]
  pull_request:
  # .ci/propose-pins starts the tests of its branch in this way.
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
          # The compatibility tests run the earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - name: Run the tests
        run: |
          git config --global --add safe.directory "${GITHUB_WORKSPACE}"
          .ci/run
