"""Agreement between Python (`verify`) and Bash (the installer) on the value patterns of bundle.conf."""

import re
import subprocess

from bundlegen.bundle import conf

VALUES = (
    *(key.example for key in conf.MEMBER_KEYS),
    *("", "x", "0", "-1", "12345678901234567890", "a[0]", "new", "existing", "no ", "createx", "2-add", "02-add", "2-"),
    *(
        "/a/../b",
        "/..",
        "/.",
        "/...",
        "/a/",
        "//a",
        "/.a",
        "a/b",
        "/a b",
        "é",
        "infra0=",
        "infra0=1 ",
        "http://[::1]:2381",
    ),
    *("http://::1:2381", "b]=[a", "v1.31", "v1.31.4-rc", "images.tar.gz.x", "imagesxtarxgz", "0" * 32, "a" * 254),
)

SCRIPT = """
set -Eeuo pipefail
LC_ALL=C
while IFS= read -r key; do
  for value in "$@"; do
    [[ ${value} =~ ^${CONF_SHAPES[${key}]}$ ]] && printf 1 || printf 0
  done
  printf '\\n'
done
"""


def test_bash_and_python_accept_same_values():
    result = subprocess.run(
        ["bash", "-c", conf.render_conf_shell_table() + SCRIPT, "bash", *VALUES],
        input="".join(f"{key.name}\n" for key in conf.MEMBER_KEYS),
        capture_output=True,
        text=True,
        check=True,
    )
    python_matches = [
        "".join(str(int(re.fullmatch(key.pattern, value) is not None)) for value in VALUES) for key in conf.MEMBER_KEYS
    ]
    assert result.stdout.splitlines() == python_matches
    assert all({"0", "1"} == set(matches) for matches in python_matches)
