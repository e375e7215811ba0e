name: Long tests

on:
  schedule:
    - cron: "7 1 * * 0"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  stage:
    runs-on: ubuntu-latest
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        stage:
          - long
          - journeys
          - variants
          - host-variants
          - recovery
          - kubernetes-1.31
          - kubernetes-1.22
    container:
      # Some long tests need Debian's packer, which Debian 13 does not have.
      image: debian:12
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
          # The compatibility tests run the previous release from the history.
          fetch-depth: 0
          persist-credentials: false
      - name: Run the stage
        env:
          STAGES: ${{ matrix.stage }}
        run: |
          git config --global --add safe.directory "${GITHUB_WORKSPACE}"
          make test-scheduled
      - uses: actions/upload-artifact@v6
        if: ${{ !cancelled() }}
        with:
          name: ${{ matrix.stage }}
          path: .test-results
          include-hidden-files: true
