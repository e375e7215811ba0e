"""Print setuptools and the requirements from setup.cfg, one per line, for `run`, `all` or `dist` (the default)."""

import sys
from configparser import ConfigParser
from pathlib import Path

EXTRAS = {"run": (), "dist": ("dist",), "all": ("test", "dist")}

config = ConfigParser()
config.read(Path(__file__).parent.parent / "setup.cfg", "utf-8")
requirements = config["options"]["install_requires"].split()
for extra in EXTRAS[sys.argv[1] if len(sys.argv) > 1 else "dist"]:
    requirements += config["options.extras_require"][extra].split()
sys.stdout.write("\n".join([*requirements, "setuptools", ""]))
