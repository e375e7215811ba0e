# shellcheck shell=bash
# The settings in manifests and in kubeadm's configuration, as lists that can be compared line by line.
#
# A line has a path, a tab, and a value. A list item that has a name appears in the path as [NAME], and any other as [].
# Whatever kubeadm can set has its path in the ClusterConfiguration, such as apiServer.extraArgs[v].value. The other
# fields of a Pod start with the name of its file. A repeated flag has one more line, .order, with all its values.

# Prints the settings of the block-style YAML on standard input.
list_named_fields() {
  flatten_yaml | awk -F '\t' '
    { paths[NR] = $1; fields[$1] = substr($0, length($1) + 2) }
    END {
      for (row = 1; row <= NR; row++) {
        count = split(paths[row], parts, ".")
        path = named = parts[1]
        for (level = 2; level <= count; level++) {
          path = path "." parts[level]
          named = named (parts[level] ~ /^[0-9]+$/ ? "[" fields[path ".name"] "]" : "." parts[level])
        }
        if (fields[path] != "null") print named "\t" fields[path]
      }
    }'
}

# Sorts the settings on standard input, leaves out the link, and adds the order of each repeated flag.
normalize_settings() {
  awk -F '\t' '
    $1 ~ /^apiServer\.extraArgs\[etcd-(cafile|certfile|keyfile|servers)\]/ { next }
    { print }
    sub(/\]\.value$/, "]", $1) && $1 ~ /\.extraArgs\[/ { counts[$1]++; values[$1] = values[$1] "\t" $2 }
    END { for (flag in counts) if (counts[flag] != 1) print flag ".order" values[flag] }' | sort -u
}

# Prints the settings of the kubeadm configuration on standard input, except for the link and the version.
list_config_settings() {
  list_named_fields \
    | sed -E '/^(apiVersion|kind|kubernetesVersion|certificatesDir|etcd|apiServer\.timeoutForControlPlane)[.\t]/d' \
    | sed -E 's/^([A-Za-z]+\.extraArgs)\.([^\t]*)/\1[\2].value/; /^[A-Za-z]+\.extraArgs\[[^\t]*\]\.name\t/d' \
    | sed -E "s/^(controlPlaneEndpoint\\t.*):${DEFAULT_API_SERVER_PORT}\$/\\1/" | normalize_settings
}

# Prints the settings of a static Pod, except for the link.
# Arguments:
#   The component; its manifest.
# Returns:
#   1 if kubectl cannot parse the manifest.
list_pod_settings() {
  local component=$1 manifest=$2
  convert_manifest "${manifest}" | list_named_fields \
    | awk -F '\t' -v component="${component}" -v section="${COMPONENT_SECTIONS[${component}]}" '
      { path = $1; value = substr($0, length($1) + 2) }
      { sub("^spec\\.containers\\[" component "\\]", "container", path) }
      path ~ /^container\.(command|args)\[\]$/ && value ~ /^--/ {
        if (value !~ /=/) value = value "=true"
        name = substr(value, 3, index(value, "=") - 3)
        print section ".extraArgs[" name "].value\t" substr(value, length(name) + 4)
        next
      }
      path ~ /\[etcd-certs-[0-9]+\]/ { next }
      path ~ /\]\.readOnly$/ && value == "false" { next }
      path ~ /^container\.env\[.*\]\.(name|value)$/ { sub(/^container\.env/, section ".extraEnvs", path) }
      path ~ /^container\.volumeMounts\[.*\]\.(name|mountPath|readOnly)$/ {
        sub(/^container\.volumeMounts/, section ".extraVolumes", path)
      }
      path ~ /^spec\.volumes\[.*\]\.(name|hostPath\.(path|type))$/ {
        sub(/^spec\.volumes/, section ".extraVolumes", path)
        sub(/hostPath\.path$/, "hostPath", path)
        sub(/hostPath\.type$/, "pathType", path)
      }
      { print (index(path, section ".") == 1 ? "" : component ".yaml: ") path "\t" value }' | normalize_settings
}

# Prints the names of the settings on standard input, once each and without their values, which may be secrets.
list_setting_names() {
  sed -E 's/\t.*//; s/^([A-Za-z]+\.extra[A-Za-z]+\[.*\])\.[A-Za-z]+$/\1/; s/\[\]$//' | sort -u
}

# Prints the lines for the specification that keep some settings. A value that may be a secret is left out.
# Arguments:
#   A file with the settings to keep; a file with all live settings, which complete the list items; `list` or `map`,
#   for the form of extraArgs.
print_specification_lines() {
  local lost_file=$1 live_file=$2 arguments_form=$3
  awk -F '\t' -v arguments_form="${arguments_form}" '
    function format_value(path, value) {
      if (path ~ /extraEnvs.*\.value$/ || value ~ /:\/\/.*@/) return "COPY_THE_VALUE"
      if (tolower(path) ~ /secret|token|passw|credential|key/ && path ~ /\.value$/ && value !~ /^\//) {
        return "COPY_THE_VALUE"
      }
      if (value ~ /^(true|false)$/ && path !~ /\.value$/) return value
      return "\047" value "\047"
    }
    # Prints the keys that lead to a path, unless the previous path has them too, and sets the indentation below them.
    function open_path(path, count, keys, level, prefix) {
      count = split("controlPlane." path, keys, ".")
      indentation = ""
      for (level = 1; level <= count; level++) {
        if (keys[level] == "") continue
        prefix = prefix keys[level] "."
        if (index(previous_path, prefix) != 1) print indentation keys[level] ":"
        indentation = indentation "  "
      }
      previous_path = prefix
    }
    NR == FNR { live[$1] = $0; sub(/^[^\t]*\t/, "", live[$1]); next }
    $1 ~ /\.yaml: / || (arguments_form == "map" && $1 ~ /\.extraEnvs\[/) { next }
    $1 == "controlPlaneEndpoint" { endpoint = $2; next }
    !match($1, /\[.*\]/) {
      match($1, /[^.]*$/)
      key = substr($1, RSTART)
      open_path("clusterConfiguration." substr($1, 1, RSTART - 1))
      print indentation key ": " format_value($1, $2)
      next
    }
    {
      list = substr($1, 1, RSTART - 1); name = substr($1, RSTART + 1, RLENGTH - 2); item = list "[" name "]"
      open_path("clusterConfiguration." list)
    }
    name == "" { print indentation "- " format_value($1, $2); next }
    is_printed[item]++ { next }
    list ~ /extraArgs$/ {
      path = item ".value"
      count = split(live[item ((item ".order") in live ? ".order" : ".value")], values, "\t")
      for (number = 1; number == 1 || number <= count; number++) {
        if (arguments_form == "map") print indentation name ": " format_value(path, values[number])
        else print indentation "- {name: " name ", value: " format_value(path, values[number]) "}"
      }
      next
    }
    {
      line = indentation "- {name: " name
      count = split("value hostPath mountPath pathType readOnly", fields, " ")
      for (number = 1; number <= count; number++) {
        path = item "." fields[number]
        if (path in live) line = line ", " fields[number] ": " format_value(path, live[path])
      }
      print line "}"
    }
    END { if (endpoint != "") { open_path(""); print indentation "endpoint: \047" endpoint "\047" } }
  ' "${live_file}" "${lost_file}"
}
