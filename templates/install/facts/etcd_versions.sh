# shellcheck shell=bash
# The etcd versions of members and of images.

ETCD_CLUSTER_VERSION='' # The cluster version, which etcd raises only after all members are upgraded.

# Asks a member for its etcd version and for the cluster version.
# Arguments: the member's address; the variable that receives the member's version.
# Globals: sets ETCD_CLUSTER_VERSION.
# Returns: 1 if the member does not report both versions.
query_etcd_version() {
  local address=$1 version_var=$2
  etcd_request "${address}" GET /version || return 1
  parse_json "${HTTP_BODY}" || return 1
  [[ ${JSON_FIELDS[etcdserver]-} =~ ^${ETCD_VERSION_PATTERN}$ ]] || return 1
  [[ ${JSON_FIELDS[etcdcluster]-} =~ ^${ETCD_VERSION_PATTERN}$ ]] || return 1
  ETCD_CLUSTER_VERSION=${JSON_FIELDS[etcdcluster]}
  printf -v "${version_var}" '%s' "${JSON_FIELDS[etcdserver]}"
}

# Tests whether a member confirms that a downgrade is enabled. Unlike its status, this also works with etcd 3.5.
# Arguments: the member's address.
is_downgrade_enabled() {
  local address=$1
  read_http_response < <(send_tls_request "${address}" "${CONF[PEER_PORT]}" GET /downgrade/enabled) \
    && [[ ${HTTP_STATUS} == 200 && ${HTTP_BODY} == true ]]
}

# Prints the minor number of an etcd version: 5 for 3.5.15.
# Arguments: a version that matches ETCD_VERSION_PATTERN.
get_etcd_minor() {
  local minor_and_patch=${1#3.} minor
  parse_number minor "${minor_and_patch%%.*}" || true
  printf '%d' "${minor}"
}

# Tests whether the first etcd version has a higher minor number than the second. An empty version has none.
is_newer_etcd_minor() {
  (($(get_etcd_minor "$1") > $(get_etcd_minor "$2")))
}

# Prints the etcd version in an image tag: 3.5.15 for etcd:v3.5.15-0.
# Arguments: an image reference, or only its tag.
# Returns: 1 if the tag does not start with an etcd version.
get_image_version() {
  local tag=${1##*:}
  [[ ${tag#v} =~ ^(${ETCD_VERSION_PATTERN}) ]] || return 1
  printf '%s' "${BASH_REMATCH[1]}"
}

# Prints the etcd version in the image tag of the installed Pod manifest.
# Returns: 1 if there is no manifest, or its tag contains no version.
get_installed_etcd_version() {
  local image
  image=$(manifest_image "${POD_MANIFEST}" 2> /dev/null) || return 1
  get_image_version "${image}"
}

# Tests whether an image's tag names an etcd whose restore can raise the revision: 3.5.10 or later (etcd CHANGELOG).
# Arguments: an image reference.
can_bump_revision() {
  local image=$1 version
  version=$(get_image_version "${image%@*}") && [[ ${version} != 3.@([0-4].*|5.[0-9]) ]]
}
