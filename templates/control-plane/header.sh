#!/bin/bash -p
# bundlegen's installer for a control plane: puts what kubeadm and an API server need to keep their state in the etcd cluster.
#
# It places files and images, and starts nothing. This file is the same for every control plane; what differs is data beside it:
# bundle.conf and MANIFEST. Most parts are those of the installer of etcd's members; `main`, which comes next, is the table of contents.
#
# Functions that answer yes or no are called in conditions throughout, where errexit does not apply;
# each returns its own answer explicitly, so three optional warnings have nothing to say here; nor has the one about variables that
# nobody reads, since shared parts note what a member needs later:
# shellcheck disable=SC2310,SC2311,SC2312,SC2034
set -Eeuo pipefail
set +o posix
shopt -s inherit_errexit

readonly ROOT=''                                   # shared parts can work on a file tree; here it is the running system
readonly GOLDEN_IMAGE_DIR=/usr/local/lib/bundlegen # where an image keeps what its hosts share
readonly API_MANIFEST=/etc/kubernetes/manifests/kube-apiserver.yaml

VERB=install      # what to do
JSON_OUTPUT=no    # --json: results for machines on standard output, everything else on standard error
WAIT=0            # --wait: seconds
METRICS_FILE=''   # health --metrics: where what was found is written for node-exporter
JOINING_HOST=''   # join: the host that is to join
IGNORED_CHECKS=() # --ignore: names of checks that only warn
PAYLOAD_DIR=''    # the folder of the payload: where this script is
