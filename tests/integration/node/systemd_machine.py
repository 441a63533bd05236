"""A system tree with systemd as its first process, in namespaces and a control group of its own.

It has the version 2 tree of control groups, with the controllers that this machine's has. Its
network is its own, without a way out. /proc/sys is read-only but for the network's part, as in
any container: nothing here changes the machine.
"""

from __future__ import annotations

import os
import secrets
import signal
import subprocess
from contextlib import suppress
from pathlib import Path

from tests.integration.node.node import TIMEOUT_SCALE, wait_until

_ENTER = """
echo $$ >"$2/cgroup.procs"
exec unshare --pid --fork --kill-child --mount --uts --ipc --cgroup --net sh -ec "$0" "$1"
"""
_BOOT = """
mount --make-rprivate /
mount --bind "$0" "$0"
cd "$0"
mount -t proc proc proc
mount --bind proc/sys proc/sys
mount --bind proc/sys/net proc/sys/net
mount -o remount,bind,ro proc/sys
mount -t sysfs sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -o remount,bind,ro sys
mount -t tmpfs -o mode=755 dev dev
for node in "null 1 3" "zero 1 5" "full 1 7" "random 1 8" "urandom 1 9" "tty 5 0"; do
    set -- $node
    mknod -m 666 dev/$1 c $2 $3
done
mkdir dev/pts dev/shm
mount -t devpts -o newinstance,ptmxmode=0666 devpts dev/pts
ln -s pts/ptmx dev/ptmx
ln -s /proc/self/fd dev/fd
for part in run tmp; do mount -t tmpfs -o mode=1777 $part $part; done
chmod 755 run
hostname machine
ip link set lo up
pivot_root . mnt
umount -l /mnt
exec env -i container=test PATH=/usr/sbin:/usr/bin:/sbin:/bin \
    setpriv --bounding-set -sys_time,-sys_module,-sys_boot /sbin/init
"""


def cgroup2_mount() -> Path:
    """Return where this machine has the version 2 tree."""
    for line in Path("/proc/self/mounts").read_text().splitlines():
        _, place, kind, *_ = line.split()
        if kind == "cgroup2":
            return Path(place)
    message = "no control groups of version 2"
    raise LookupError(message)


class SystemdMachine:
    """One machine made of a tree; off until it is booted, and again after `power_off`."""

    def __init__(self, root: Path) -> None:
        """Take the tree, with systemd installed in it."""
        self.root = root
        self._group = cgroup2_mount() / f"skep-test-{secrets.token_hex(3)}"
        self._process: subprocess.Popen[bytes] | None = None

    def boot(self) -> None:
        """Return when systemd has started all that it should."""
        self._group.mkdir()
        self._process = subprocess.Popen(
            ["sh", "-ec", _ENTER, _BOOT, self.root, self._group], stdin=subprocess.DEVNULL
        )
        wait_until(self._has_systemd, "systemd")
        state = self.run("systemctl", "is-system-running", "--wait", check=False).strip()
        assert state == "running", state + self.run("systemctl", "--failed", check=False)

    def _has_systemd(self) -> bool:
        with suppress(OSError):
            return Path(f"/proc/{self._first()}/root/run/systemd/private").exists()
        return False

    def _first(self) -> int:
        """Return the first process of the machine, as this one numbers it."""
        assert self._process is not None
        pid = self._process.pid
        return int((Path(f"/proc/{pid}/task/{pid}/children").read_text().split() or ["0"])[0])

    @property
    def seen_root(self) -> Path:
        """The machine's root with what it has mounted."""
        return Path(f"/proc/{self._first()}/root")

    def run(self, *command: str, check: bool = True, is_inside: bool = True) -> str:
        """Return what a command prints there; `is_inside=False`: this system's, on its network."""
        spaces = ("-a", "-r", "-w") if is_inside else ("-n",)
        inside = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "LANG": "C.UTF-8", "HOME": "/root"}
        done = subprocess.run(
            ["nsenter", "-t", str(self._first()), *spaces, *command],
            capture_output=True, text=True, check=False, timeout=120 * TIMEOUT_SCALE,
            env=inside if is_inside else None,
        )  # fmt: skip
        assert not check or done.returncode == 0, done.stdout[-2000:] + done.stderr[-2000:]
        return done.stdout

    def power_off(self) -> None:
        """Shut it down as its user would."""
        assert self._process is not None
        self.run("systemctl", "poweroff")
        self._process.wait(80 * TIMEOUT_SCALE)
        self._remove_group()

    def destroy(self) -> None:
        """End all of it at once."""
        if self._process is not None and self._process.poll() is None:
            os.kill(self._first() or self._process.pid, signal.SIGKILL)
            self._process.wait()
        if self._group.exists():
            wait_until(self._is_empty, "the end of the machine's processes")
            self._remove_group()

    def _is_empty(self) -> bool:
        return "populated 0" in (self._group / "cgroup.events").read_text()

    def _remove_group(self) -> None:
        for directory, _, _ in os.walk(self._group, topdown=False):
            Path(directory).rmdir()
