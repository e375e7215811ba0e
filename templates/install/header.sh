#!/bin/bash -p
# The bundlegen installer. It installs and manages one member of an etcd cluster on this host.
#
# SPDX-License-Identifier: Apache-2.0
# This script is part of bundlegen, and is licensed under the Apache License, Version 2.0. It comes without warranty.
#
# This script is identical in every bundle of a bundlegen version. Everything specific to a host is in data files next
# to it, which are parsed but never executed: bundle.conf holds the settings, and MANIFEST lists the mode, owner,
# SHA-256 checksum and destination of each file.
#
# The script is assembled from parts, which the table of contents below lists. It reads from the top down.
# The parts' directories are layers. A function calls only functions of its own layer or of a later one in this list:
#
#   golden/      The verbs for golden images. They are in image.sh.
#   verbs/       The command line, and one file per verb.
#   operations/  The tasks of each operation, and their rollback.
#   steps/       The steps that tasks and verbs are made of.
#   effects/     Every change to the host or the cluster.
#   health/      The checks of a running member.
#   checks/      The preflight checks.
#   scratch/     Temporary files, processes and containers that end with the run.
#   facts/       Questions to the host and to etcd.
#   bundle/      The settings and contents of this bundle.
#   core/        Messages, numbers, files and time limits.
#
# To avoid starting a subshell, many functions return a value by assigning it to a "result variable" whose name the
# caller passes. Their own local variables start with an underscore so that they cannot hide the caller's variable.
# Because of the ERR trap, `$(command)` forks twice. Frequent calls are written as `$(exec command)`, which forks once.
#
# Predicates are called in conditions, where errexit is deliberately inactive, so these warnings do not apply:
# shellcheck disable=SC2310,SC2311,SC2312
set -Eeuo pipefail
set +o posix
shopt -s inherit_errexit

# The files that all clones of a golden image share, and the service that runs at a clone's first boot.
readonly GOLDEN_IMAGE_DIR=/usr/local/lib/bundlegen
readonly FIRSTBOOT_UNIT=/etc/systemd/system/bundlegen-firstboot.service
readonly FIRSTBOOT_SETTINGS=/etc/bundlegen/firstboot.conf

ROOT=''                # --root: the directory tree to operate on; empty for the running system
VERB=install           # the verb given on the command line
JSON_OUTPUT=no         # --json: print JSON on standard output and all messages on standard error
TAKE_SNAPSHOT=yes      # no with --no-snapshot
REQUIRE_ALL_MEMBERS=no # --cluster: every member must respond
COMPARE_HASHES=yes     # how to compare the members' data: no with --no-hash, full with --full-hash
WAIT=''                # --wait: the value as given; empty without the option
SNAPSHOT_OUTPUT=''     # snapshot --output: the file to write
METRICS_FILE=''        # health --metrics: the file to write for node-exporter
SECONDS_TO_WAIT=300    # how long to wait for etcd: the value of --wait, or this default
IGNORED_CHECKS=()      # --ignore: the checks whose failures become warnings
ALLOWED=()             # --allow: the paths that the hygiene check accepts
PAYLOAD_DIR=''         # the directory that contains this script and the rest of the payload
