"""Fake kubectl that reads and patches the kubeadm-config ConfigMap, which is in /var/stub/stored-config.

If /var/stub/concurrent-edit exists, it is appended to the configuration just before the next patch arrives.
"""

import json
import pathlib
import sys
import zlib

CONFIG, EDIT = pathlib.Path("/var/stub/stored-config"), pathlib.Path("/var/stub/concurrent-edit")

if sys.argv[1] == "get":
    sys.stdout.buffer.write(b"%d %s" % (zlib.crc32(CONFIG.read_bytes()), CONFIG.read_bytes()))
    sys.exit()
if EDIT.exists():
    CONFIG.write_bytes(CONFIG.read_bytes() + EDIT.read_bytes())
    EDIT.unlink()
patch = json.loads(pathlib.Path(sys.argv[sys.argv.index("--patch-file") + 1]).read_bytes())
if patch.get("metadata", {}).get("resourceVersion") not in (None, str(zlib.crc32(CONFIG.read_bytes()))):
    sys.exit("Error from server (Conflict): the object has been modified")
CONFIG.write_bytes(patch["data"]["ClusterConfiguration"].encode())
