"""The first boot of an image whose bundlegen-apply differs from the one in the host's bundle."""

import pytest

from bundlegen import layout
from tests.support.shell.first_boot import FIRSTBOOT_DIR, BakedHost
from tests.support.shell.payload import BasePayload
from tests.support.shell.signature_enforcement import numbered_payload
from tests.support.shell.signing import sign_directory, with_required_signer

SYSTEMCTL = "/usr/local/sbin/systemctl"
# Kills the installer, which is the wrapper's parent, when it is about to start kubelet.
KILLING_SYSTEMCTL = f"""#!/bin/bash
if [[ $* == *'restart kubelet.service' ]]; then
  kill -9 "$PPID"
  exit 1
fi
exec {SYSTEMCTL}.real "$@"
"""


@pytest.mark.long("a rare double fault")
def test_interrupted_install_resumes_when_the_image_has_an_older_verifier(host, stub, keys):
    base = with_required_signer(BasePayload(), keys)
    mode, new_verifier = base.files[layout.APPLY_COMMAND]
    base.files[layout.APPLY_COMMAND] = (mode, new_verifier + b"# An earlier release.\n")
    image = BakedHost(host, stub, base)
    image.write_bundle("infra0.run", numbered_payload(keys, 3))
    sign_directory(host.path(FIRSTBOOT_DIR), keys)

    host.path(SYSTEMCTL).rename(host.path(f"{SYSTEMCTL}.real"))
    host.write(SYSTEMCTL, KILLING_SYSTEMCTL).chmod(0o755)
    interrupted = image.boot()
    assert interrupted.returncode == 128 + 9, interrupted.stdout + interrupted.stderr
    host.path(f"{SYSTEMCTL}.real").replace(host.path(SYSTEMCTL))

    resumed = image.boot()
    assert resumed.returncode == 0, resumed.stdout + resumed.stderr
    assert host.path(layout.APPLY_COMMAND).read_bytes() == new_verifier
    assert image.is_member()
