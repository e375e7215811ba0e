name: Oldest shell

on:
  schedule:
    - cron: "37 2 * * 6"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    container:
      # The compiler of Debian 13 rejects the source of Bash 4.4.
      image: debian:12
      # The sandbox has its own namespaces.
      # They keep their files in /dev/shm if it is large enough, which Docker's default of 64 MiB is not.
      options: --privileged --shm-size=10g
    steps:
      - name: Install the prerequisites
        run: |
          apt-get update
          apt-get install --no-install-recommends --yes ca-certificates curl gawk gcc git libc6-dev make python3
      - uses: actions/checkout@v6
        with:
          # The compatibility tests run the earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - name: Run the sandbox tests with Bash 4.4 and gawk
        run: |
          git config --global --add safe.directory "${GITHUB_WORKSPACE}"
          .ci/setup test
          .ci/oldest-shell
