"""The files of a host with the stub of CRI-O."""

ENDPOINT = "unix:///run/crio/crio.sock"
SITE_CONFIG = "/etc/crio/crio.conf.d/99-site.conf"
PROGRAMS = ("/opt/crio/crun", "/opt/crio/runc", "/opt/crio/conmon", "/usr/local/sbin/pinns")


def install_programs(host):
    """Write the programs that the stub's configuration names, on a sandbox or a test host."""
    for path in PROGRAMS:
        host.write(path, "#!/bin/sh\necho version 1\n")
        host.path(path).chmod(0o755)
