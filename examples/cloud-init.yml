#cloud-config
# A clone downloads its bundle from a web server in your network. Replace CODE with the host's unlock code.
#
# Require a signature, so that the server cannot forge the bundle. Any process on the clone may be able to read the user
# data, and the code also opens this host's later bundles. So remove the bundle from the server after the install, and
# the code from the user data if you can.
#
# `source` requires cloud-init 24.3. With an earlier version, such as that of Debian 12, download the three files at the
# start of `runcmd`. If the server's certificate is from a private CA, install that CA in the image, because on
# Debian 13, the downloads do not trust a CA that the same boot adds with `ca_certs`.
#
# cloud-init skips `runcmd` if /var is mounted with noexec. The files must then arrive while the service still waits.
write_files:
  - path: /var/lib/bundlegen-firstboot/infra0.run
    source: {uri: "https://files.example.net/create/infra0.run"}
    defer: true
  - path: /var/lib/bundlegen-firstboot/SHA256SUMS
    source: {uri: "https://files.example.net/create/SHA256SUMS"}
    defer: true
  - path: /var/lib/bundlegen-firstboot/SHA256SUMS.sig
    source: {uri: "https://files.example.net/create/SHA256SUMS.sig"}
    defer: true
  - path: /var/lib/bundlegen-firstboot/unlock-code
    content: CODE
runcmd:
  - systemctl start --no-block bundlegen-firstboot
