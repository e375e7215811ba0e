"""Whether a sandbox's member would start after a power cut, judged by its files and images."""

from tests.support.shell.payload import PKI, POD_MANIFEST

OBSTACLES_FILE = "/var/stub/boot-obstacles"
OBSERVER = rf"""
(
  PATH=/usr/bin:/bin
  [[ -e {POD_MANIFEST} ]] || echo 'no manifest'
  for image in $(sed -n 's/^ *image: //p' {POD_MANIFEST}); do
    grep -q "^${{image}}\( \|$\)" /var/stub/images || echo "no ${{image}}"
  done
  for file in $(grep -hs '^Exec' /etc/systemd/system/kubelet.service.d/*.conf | grep -o '/[^ ]*'); do
    [[ -e ${{file}} ]] || echo "no ${{file}}"
  done
  # Only these commands can change a key pair, and the comparison is slow.
  if [[ ${{name}} == sync || ${{name}} == rm* ]] && [[ $* == *{PKI}* ]]; then
    for pair in {PKI}/etcd/{{server,peer}}; do
      [[ $(openssl pkey -pubout -in "${{pair}}.key") == "$(openssl x509 -noout -pubkey -in "${{pair}}.crt")" ]] \
        || echo "mismatched ${{pair}}.key"
    done
  fi
) 2>&1 < /dev/null | while read -r obstacle; do echo "${{obstacle}} before ${{name}} $*"; done >> {OBSTACLES_FILE}
"""
"""An observer for ``run_with_fault``, which lists in OBSTACLES_FILE what a boot would lack before each step."""
