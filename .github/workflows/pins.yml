name: Pinned dependencies

on:
  schedule:
    - cron: "43 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  audit:
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - name: Check the current pins for advisories
        run: .ci/audit

  # This job runs unpinned tools, so it has no permission to write.
  upgrade:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - name: Pin the newest versions
        run: .ci/pin --upgrade
      - uses: actions/upload-artifact@v6
        with:
          name: pins
          path: .ci/pins/*.txt
          include-hidden-files: true
      - name: Check the new pins for advisories
        run: .ci/audit

  propose:
    needs: upgrade
    # An advisory that has no fix yet must not hold back the other updates.
    if: ${{ !cancelled() }}
    runs-on: ubuntu-latest
    timeout-minutes: 15
    permissions:
      actions: write
      contents: write
      pull-requests: write
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v7
        with:
          name: pins
          path: .ci/pins
      - name: Open a pull request
        env:
          GH_TOKEN: ${{ github.token }}
        run: .ci/propose-pins
