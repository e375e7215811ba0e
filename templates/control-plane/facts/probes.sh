# shellcheck shell=bash
# The probes in a static Pod's manifest, which are sent as kubelet sends them: without credentials, and without
# verifying the server's certificate (kubernetes pkg/probe/http/http.go).

# Prints the HTTP and TCP probes of a Pod, one per line, with these fields separated by tabs: the probe's name; HTTP,
# HTTPS or TCP; the host; the port; the path; and any headers, which are separated by tabs too. Other kinds of probes
# run inside the container or use gRPC, and are left out.
# Arguments:
#   The manifest.
list_probes() {
  local manifest=$1
  print_block_manifest "${manifest}" | flatten_yaml | awk -F '\t' -v pod_address="${CONF[ADDRESS]}" '
    function get(path, fallback) { return (path in fields) ? fields[path] : fallback }
    { paths[NR] = $1; fields[$1] = $2 }
    match($1, /^spec\.containers\.[0-9]+\.ports\.[0-9]+\.name$/) { named_ports[$2] = substr($1, 1, RLENGTH - 4) }
    END {
      for (row = 1; row <= NR; row++) {
        if (paths[row] !~ /^spec\.containers\.[0-9]+\.[a-z]+Probe\.(httpGet|tcpSocket)\.port$/) continue
        split(paths[row], parts, ".")
        action = substr(paths[row], 1, length(paths[row]) - 4)
        port = fields[paths[row]]
        if (port in named_ports) port = get(named_ports[port] "containerPort", port)
        request = (parts[5] == "tcpSocket" ? "TCP" : get(action "scheme", "HTTP"))
        request = request "\t" get(action "host", pod_address) "\t" port "\t" get(action "path", "/")
        for (other = 1; other <= NR; other++) {
          header = paths[other]
          if (index(header, action "httpHeaders.") == 1 && sub(/name$/, "value", header)) {
            request = request "\t" fields[paths[other]] ": " get(header, "")
          }
        }
        if (!is_listed[request]++) print parts[4] "\t" request
      }
    }'
}

# Sends the probes of a component once.
# Arguments:
#   The component.
# Globals:
#   Sets HTTP_STATUS and, on failure, COMPONENT_FAULT.
# Returns:
#   1 if a probe fails.
passes_probes() {
  local component=$1 name scheme host port url_path headers endpoint
  while IFS=$'\t' read -r name scheme host port url_path headers; do
    url_path=/${url_path#/}
    if ! passes_probe "${scheme}" "${host}" "${port}" "${url_path}" "${headers}"; then
      format_host_port "${host}" "${port}" endpoint
      COMPONENT_FAULT="Its ${name} gets no answer from ${endpoint}."
      if [[ -n ${HTTP_STATUS} ]]; then
        COMPONENT_FAULT="Its ${name} gets status ${HTTP_STATUS} from ${endpoint}${url_path}."
      fi
      return 1
    fi
  done < <(list_probes "${STATIC_POD_DIR}/${component}.yaml")
}

# Returns 0 if a probe succeeds.
# Arguments:
#   The fields of list_probes, without the name.
# Globals:
#   Sets HTTP_STATUS.
passes_probe() {
  local scheme=$1 host=$2 port=$3 url_path=$4 headers=$5 request endpoint
  HTTP_STATUS=''
  [[ ${host} =~ ^[0-9A-Za-z:][0-9A-Za-z.:_-]*$ && ${port} =~ ^[0-9]{1,5}$ ]] || return 1
  if [[ ${scheme} == TCP ]]; then
    is_port_open "${host}" "${port}" || return 1
    return 0
  fi
  format_host_port "${host}" "${port}" endpoint
  if [[ $'\t'${headers,,} != *$'\thost: '* ]]; then
    headers="Host: ${endpoint}${headers:+$'\t'}${headers}"
  fi
  request="GET ${url_path} HTTP/1.0"$'\r\n'${headers//$'\t'/$'\r\n'}$'\r\n\r'
  if [[ ${scheme} == HTTPS ]]; then
    read_http_response < <(connect_anonymously "${host}" "${port}" <<< "${request}") || return 1
  else
    read_http_response < <(connect_without_tls "${host}" "${port}" <<< "${request}") || return 1
  fi
  [[ ${HTTP_STATUS} == [23]?? ]]
}
