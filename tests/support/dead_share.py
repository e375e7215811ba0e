"""A mount that blocks every access, like a hard NFS mount without its server.

Run this file as root with the mount point as its argument. It prints a line once the mount exists, and the accesses
fail when it exits. It takes each request and never answers, so a process that waits for it cannot even be killed.
"""

import ctypes
import os
import struct
import sys

_INIT, _PROTOCOL = 26, (7, 31)


def serve(mount_point: str) -> None:
    """Mount the share with the kernel's FUSE protocol (include/uapi/linux/fuse.h), and read requests forever."""
    device = os.open("/dev/fuse", os.O_RDWR)
    options = f"fd={device},rootmode=40000,user_id=0,group_id=0,allow_other"
    if ctypes.CDLL(None).mount(b"backup:/etcd", mount_point.encode(), b"fuse.sshfs", 0, options.encode()):
        sys.exit(f"cannot mount {mount_point}")
    print("mounted", flush=True)
    while True:
        _, opcode, unique = struct.unpack_from("IIQ", os.read(device, 1 << 20))
        if opcode == _INIT:
            reply = struct.pack("II56x", *_PROTOCOL)
            os.write(device, struct.pack("IiQ", 16 + len(reply), 0, unique) + reply)


if __name__ == "__main__":
    serve(sys.argv[1])
