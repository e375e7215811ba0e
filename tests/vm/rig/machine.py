"""A virtual machine that tests can boot, log in to, attach drives to, and cut the power of."""

from __future__ import annotations

import os
import shlex
import signal
import socket
import subprocess
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import IO

from tests.e2e.rig.commands import run
from tests.e2e.rig.keeper import Keeper, children
from tests.support.unlock_codes import CarriedCodes
from tests.vm.rig import qemu
from tests.vm.rig.system_disk import KERNEL_ARGUMENTS, SystemDisk

ADDRESS = "10.0.0.6"
SSH_PORT = 2222
CLIENT_PORT = 2379

# The limit for any one step, in seconds. It only ends a test that hangs, and is sized for emulation on a busy machine.
TIME_LIMIT = 2400

# The guest can reach nothing. Its SSH and etcd ports are forwarded from the loopback interface of the test's namespace.
NETWORK = (
    f"user,id=network,net=10.0.0.0/24,dhcpstart={ADDRESS},restrict=on,ipv6=off,"
    f"hostfwd=tcp:127.0.0.1:{SSH_PORT}-{ADDRESS}:22,hostfwd=tcp:127.0.0.1:{CLIENT_PORT}-{ADDRESS}:{CLIENT_PORT}"
)
DIRECT_BOOT_ARGUMENTS = (
    f"{KERNEL_ARGUMENTS} cloud-init=disabled systemd.mask=systemd-logind.service systemd.wants=vm-prepare.service"
)

PAUSE_NOTICE = "the test has paused"
PAUSE_SCRIPT = """#!/bin/sh
/usr/bin/{command} "$@"
status=$?
case "$*" in
  {pattern})
    rm /run/pause-armed 2> /dev/null || exit $status
    echo '{notice} {command}' > /dev/console
    read -r line < /run/resume
esac
exit $status
"""


class Machine:
    """A virtual machine in the network namespace of a Keeper. It is killed when the Keeper stops."""

    def __init__(self, keeper: Keeper, disk: Path, system: SystemDisk, kernel_arguments: str = "") -> None:
        """Describe a machine that is powered off. Its logs and sockets are kept next to its qcow2 image ``disk``."""
        self.disk = disk
        self.codes = CarriedCodes()
        self._keeper = keeper
        self._system = system
        self._kernel_arguments = f"{DIRECT_BOOT_ARGUMENTS} {kernel_arguments}"
        self._console = disk.with_suffix(".console")
        self._output = disk.with_suffix(".output")
        self._monitor = disk.with_suffix(".monitor")
        self._ssh_socket = disk.with_suffix(".ssh")
        self._qemu: subprocess.Popen[bytes] | None = None
        self._ssh: subprocess.Popen[bytes] | None = None
        self._job: subprocess.Popen[bytes] | None = None
        self._earlier_pauses = 0

    # Power

    def power_on(self, options: Sequence[str | Path] = ()) -> None:
        """Start QEMU with additional options, without waiting. By default, the firmware boots from the disk."""
        assert self._qemu is None, "the machine is already running"
        accelerator = qemu.choose_accelerator()
        argv = [
            *("qemu-system-x86_64", "-nodefaults", "-no-reboot", "-display", "none", "-m", "2048"),
            *("-accel", accelerator, "-cpu", "host" if accelerator == "kvm" else "Nehalem"),
            *(word for option in qemu.get_clock_options() for word in option),
            *("-serial", "stdio", "-monitor", f"unix:{self._monitor},server=on,wait=off"),
            *("-netdev", NETWORK, "-device", "virtio-net-pci,netdev=network,romfile="),
            *("-drive", f"if=none,id=system,format=qcow2,file={self.disk}"),
            *("-device", "virtio-blk-pci,drive=system", "-device", "virtio-rng-pci", "-device", "qemu-xhci"),
            *options,
        ]
        self._qemu = self._spawn(argv, self._console)

    def boot(self, data_disk: Path | None = None) -> None:
        """Boot the kernel directly, without cloud-init and with an optional second disk, and log in."""
        options = ["-kernel", self._system.kernel, "-initrd", self._system.initrd, "-append", self._kernel_arguments]
        if data_disk:
            options += ["-drive", f"if=none,id=data,format=raw,file={data_disk}"]
            options += ["-device", "virtio-blk-pci,drive=data"]
        self.power_on(options)
        self.wait_until(self._log_in, "the SSH server")

    def reboot(self) -> None:
        """Shut the guest down in an orderly way, and boot it again without its drives."""
        assert self._qemu is not None
        self.run("systemctl reboot", expect=None)
        self._qemu.wait(timeout=TIME_LIMIT)
        self.cut_power()
        self.boot()

    def cut_power(self) -> None:
        """Kill QEMU, which loses everything that the guest has not written to its disks. Does nothing if it is off."""
        for process in (self._qemu, self._job, self._ssh):
            if process is None:
                continue
            if process.poll() is None:
                # nsenter runs its command as a child, and exits after it.
                for pid in children(process.pid):
                    os.kill(pid, signal.SIGKILL)
            process.wait(timeout=60)
        self._qemu = self._job = self._ssh = None

    # Drives

    def plug(self, image: Path, device: str = "usb-storage") -> None:
        """Attach a raw image to the running machine, as a USB drive or as another type of QEMU device."""
        self._send_to_monitor(f"drive_add 0 if=none,id={image.stem},format=raw,file={image}", reply="OK")
        self._send_to_monitor(f"device_add {device},id={image.stem},drive={image.stem}")

    def unplug(self, image: Path) -> None:
        """Pull a USB drive without telling the guest."""
        self._send_to_monitor(f"device_del {image.stem}")

    # Commands

    def run(self, script: str, *, expect: int | None = 0) -> str:
        """Run a shell script as root, assert that it exits with ``expect`` (if not None), and return its output."""
        codes = self.codes.choose_input([script])
        result = run(self._get_ssh_command(script), stdin=codes, check=False, timeout=TIME_LIMIT)
        assert expect in (None, result.returncode), (
            f"{script}: exit {result.returncode}\n{result.stdout}{result.stderr}"
        )
        return result.stdout

    def start(self, script: str) -> None:
        """Start a shell script as root, without waiting for it."""
        assert self._job is None, "another script is still running"
        with self.codes.add_input([script], {}) as options:
            self._job = self._spawn(self._get_ssh_command(script), self._output, **options)

    def finish(self, *, expect: int = 0) -> str:
        """Wait for the started script, assert that it exits with ``expect``, and return its output."""
        assert self._job is not None
        status = self._job.wait(timeout=TIME_LIMIT)
        self._job = None
        assert status == expect, f"exit {status}\n{self.output}"
        return self.output

    def pause_after(self, command: str, pattern: str) -> None:
        """Make the installer pause after its next call of ``command`` whose arguments match a shell pattern.

        The real command runs unchanged. The wrapper is in memory, so it does not survive a power cut.
        """
        script = PAUSE_SCRIPT.format(command=command, pattern=pattern, notice=PAUSE_NOTICE)
        self.run(
            f"printf %s {shlex.quote(script)} > /dev/shm/{command}; chmod +x /dev/shm/{command}; "
            f"ln -sf /dev/shm/{command} /usr/local/sbin/; "
            ": > /run/pause-armed; [ -p /run/resume ] || mkfifo /run/resume"
        )
        self._earlier_pauses = self.console.count(PAUSE_NOTICE)

    def resume(self) -> None:
        """Let the paused installer continue."""
        self.run("echo > /run/resume")

    # Waiting

    @property
    def console(self) -> str:
        """The output of the serial console and of QEMU since the machine was powered on."""
        return self._console.read_text(errors="replace")

    @property
    def output(self) -> str:
        """The output of the script that was started last."""
        return self._output.read_text(errors="replace")

    def wait_for_pause(self) -> None:
        """Wait until the started script has reached the point that ``pause_after`` set."""
        self._wait_for_job(lambda: self.console.count(PAUSE_NOTICE) > self._earlier_pauses, "the pause")

    def wait_for_output(self, text: str) -> None:
        """Wait until the started script has printed ``text``."""
        self._wait_for_job(lambda: text in self.output, repr(text))

    def wait_until(self, condition: Callable[[], object], subject: str, interval: float = 2) -> None:
        """Poll ``condition`` until it is true. Fails if the machine stops or the time limit passes first."""
        deadline = time.monotonic() + TIME_LIMIT
        while not condition():
            assert self._qemu is not None
            assert self._qemu.poll() is None, f"the machine stopped while waiting for {subject}:\n{self.console}"
            assert time.monotonic() < deadline, f"timed out waiting for {subject}:\n{self.console}"
            time.sleep(interval)

    # Internals

    def _wait_for_job(self, condition: Callable[[], bool], subject: str) -> None:
        job = self._job
        assert job is not None
        self.wait_until(lambda: condition() or job.poll() is not None, subject, interval=0.05)
        assert condition(), f"the script exited with status {job.returncode} before {subject}:\n{self.output}"

    def _spawn(
        self, argv: Sequence[str | Path], log: Path, stdin: IO[str] | int = subprocess.DEVNULL
    ) -> subprocess.Popen[bytes]:
        with log.open("wb") as file:
            return subprocess.Popen([*self._keeper.enter(), *argv], stdin=stdin, stdout=file, stderr=file)

    def _log_in(self) -> bool:
        """Try to open the SSH connection that all commands share, because a handshake is slow under emulation."""
        if self._ssh is None or self._ssh.poll() is not None:
            self._ssh_socket.unlink(missing_ok=True)
            options = ("BatchMode=yes", "StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null")
            options += ("KexAlgorithms=curve25519-sha256", "IdentitiesOnly=yes")
            argv = [
                *("ssh", "-F", "none", "-M", "-N", "-S", self._ssh_socket, "-i", self._system.ssh_key),
                *(f"-o{option}" for option in options),
                *("-p", str(SSH_PORT), "root@127.0.0.1"),
            ]
            self._ssh = self._spawn(argv, self.disk.with_suffix(".login"))
        return self._ssh_socket.exists()

    def _get_ssh_command(self, script: str) -> list[str | Path]:
        # Without the ProxyCommand, ssh would open a connection of its own if the shared one is gone.
        options = ("-F", "none", "-S", self._ssh_socket, "-oProxyCommand=false")
        return ["ssh", *options, "root@127.0.0.1", f"exec 2>&1; set -e; {script}"]

    def _send_to_monitor(self, command: str, reply: str = "") -> None:
        with socket.socket(socket.AF_UNIX) as monitor:
            monitor.settimeout(TIME_LIMIT)
            monitor.connect(str(self._monitor))
            _read_until_prompt(monitor)
            monitor.sendall(f"{command}\n".encode())
            # The first line is the echo of the command.
            actual = _read_until_prompt(monitor).partition("\n")[2].strip()
        assert actual == reply, f"{command}: {actual}"


def _read_until_prompt(monitor: socket.socket) -> str:
    prompt, data = b"(qemu) ", b""
    while not data.endswith(prompt):
        chunk = monitor.recv(65536)
        assert chunk, "QEMU closed its monitor"
        data += chunk
    return data.removesuffix(prompt).decode()
