"""The payload of a control plane."""

import hashlib
import re
from typing import Self

from bundlegen.bundle.conf import CONTROL_PLANE_KEYS
from bundlegen.bundle.install_script import build_control_plane_script
from tests.support.shell.payload import DROP_IN, GUARD, KUBELET_CONFIG, Payload


class ControlPlanePayload(Payload):
    """A member's payload with the installer and the settings of a control plane."""

    def write(self, directory, *, whole=False):
        super().write(directory, whole=whole)
        script, manifest = build_control_plane_script(), directory / "MANIFEST"
        (directory / "install.sh").write_bytes(script)
        line = f"{hashlib.sha256(script).hexdigest()} install.sh"
        manifest.write_text(re.sub(r"\S+ install\.sh", line, manifest.read_text()))
        return directory

    def drop_member_parts(self, control_planes: str) -> Self:
        """Remove the files and settings that only a member has. ``control_planes`` lists NAME=ADDRESS pairs."""
        for path in (DROP_IN, KUBELET_CONFIG, GUARD):
            del self.files[path]
        self.conf = {key.name: self.conf.get(key.name, key.example) for key in CONTROL_PLANE_KEYS}
        self.conf |= {"KIND": "control-plane", "CONTROL_PLANES": control_planes}
        return self
