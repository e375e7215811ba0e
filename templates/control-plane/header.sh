#!/bin/bash -p
# bundlegen's installer for a Kubernetes control plane.
#
# SPDX-License-Identifier: Apache-2.0
# This script is part of bundlegen, and is licensed under the Apache License, Version 2.0. It comes without warranty.
#
# It installs the files and container images that kubeadm and the API server need in order to use the external etcd
# cluster. An install starts nothing, unless it switches an API server from another etcd cluster. The verbs `link` and
# `apply-config` put the installed files into effect.
#
# The script is identical for every control plane: all host-specific data is in bundle.conf and MANIFEST, in the same
# directory. Start reading at `main`, which comes next.
#
# Most of the code is shared with the installer for etcd members, and both have the same layers. A function calls only
# functions of its own layer or of a later one in the table of contents, and only effects/ changes the host or the
# cluster. The shared code reaches the code for control planes only through the parts named role.sh, and the tables.
#
# Predicates are called in conditions, where errexit does not apply, and return their result explicitly (SC2310 to
# SC2312). The shared code sets some variables that only the installer for etcd members reads (SC2034).
# shellcheck disable=SC2310,SC2311,SC2312,SC2034
set -Eeuo pipefail
set +o posix
shopt -s inherit_errexit

# The shared code can operate on a directory tree (--root). This installer always operates on the running system.
readonly ROOT=''
# The directory in which a golden image stores the files that all of its hosts share.
readonly GOLDEN_IMAGE_DIR=/usr/local/lib/bundlegen
readonly API_SERVER_MANIFEST=/etc/kubernetes/manifests/kube-apiserver.yaml
# While the API server is stopped for a restore or a switch, its manifest is kept here.
readonly PARKED_API_SERVER_MANIFEST=/etc/kubernetes/kube-apiserver.yaml

VERB=install      # The verb to run.
JSON_OUTPUT=no    # --json: print JSON on standard output, and all messages on standard error.
WAIT=0            # health --wait: how long to wait, in seconds.
METRICS_FILE=''   # health --metrics: the file to write for node-exporter.
JOINING_HOST=''   # join: the name of the control plane that is to join.
IGNORED_CHECKS=() # --ignore: the checks whose failures become warnings.
PAYLOAD_DIR=''    # The directory that contains this script and the rest of the payload.

SNAPSHOT_FILE=''    # snapshot, stop --snapshot: the file to write.
ACCEPTS_DOWNTIME=no # --accept-downtime
DISCARDS_WRITES=no  # rollback --discard-writes

UPGRADES_KUBERNETES=no # apply-config --upgrade
ACCEPTS_LOSS=no        # apply-config --accept-loss

CONTROL_PLANES=()                   # The names of the control planes. The first one initializes the cluster.
declare -A CONTROL_PLANE_ADDRESS=() # Their addresses, by name.
