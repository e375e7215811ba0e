# Paste these provisioners at the end of your own `build` block, for any builder, and adjust the two paths.
# Their execute_command works even if /tmp is mounted with noexec. If sudo needs a password, use your template's
# execute_command in the last two, and keep the option -e.

provisioner "shell" {
  execute_command = "sh -e {{ .Path }}"
  inline          = ["mkdir -m 700 /var/tmp/bundlegen"]
}
provisioner "file" {
  sources     = ["out/prod-etcd/packer/base/base.run", "out/prod-etcd/packer/base/SHA256SUMS"]
  destination = "/var/tmp/bundlegen/"
}
provisioner "shell" {
  execute_command = "sh -e {{ .Path }}"
  inline = [
    "cd /var/tmp/bundlegen",
    "sha256sum --check --ignore-missing SHA256SUMS",
    "sudo sh base.run -- bake",
    "rm -r /var/tmp/bundlegen",
  ]
}

# Your cleanup goes here.

provisioner "shell" {
  execute_command = "sh -e {{ .Path }}"
  inline          = ["sudo bash /usr/local/lib/bundlegen/bundle/install.sh hygiene"]
}
