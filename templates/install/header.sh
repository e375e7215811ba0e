#!/bin/bash -p
# bundlegen's installer puts one member of an etcd cluster on this host. It is the same in every bundle; what differs is data beside it,
# which is never executed: bundle.conf, and MANIFEST with mode, owner, SHA-256 and destination of each file.
#
# Parts in effects/ change this host or the cluster; all others look, ask and decide. `main`, which comes next, is the table of contents.
#
# Above a function stand its arguments, and what the name does not say. It sets what is called VARIABLE there.
#
# What answers yes or no is called in conditions, where errexit does not apply:
# shellcheck disable=SC2310,SC2311,SC2312
set -Eeuo pipefail
set +o posix
shopt -s inherit_errexit

# Where an image keeps what its hosts share, and what runs at its first boot.
readonly GOLDEN_IMAGE_DIR=/usr/local/lib/bundlegen
readonly FIRSTBOOT_UNIT=/etc/systemd/system/bundlegen-firstboot.service
readonly FIRSTBOOT_SETTINGS=/etc/bundlegen/firstboot.conf

ROOT=''                # --root: the file tree to work on; empty for the running system
VERB=install           # what to do
JSON_OUTPUT=no         # --json: results for machines on standard output, everything else on standard error
TAKE_SNAPSHOT=yes      # --no-snapshot
REQUIRE_ALL_MEMBERS=no # --cluster: every member must answer
COMPARE_HASHES=yes     # --no-hash: do not compare what the members hold
WAIT=''                # --wait: seconds
SNAPSHOT_OUTPUT=''     # snapshot --output: the file
METRICS_FILE=''        # health --metrics: where what was found is written for node-exporter
SECONDS_TO_WAIT=300
IGNORED_CHECKS=() # --ignore: names of checks that only warn
ALLOWED=()        # --allow: paths that hygiene lets through
PAYLOAD_DIR=''    # the folder of the payload: where this script is
