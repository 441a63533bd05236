"""A Debian rootfs booted with systemd as PID 1, in private namespaces and a private cgroup.

The machine has a cgroup v2 hierarchy with the host's v2 controllers, and its own network. As in
any container, /proc/sys is read-only except for /proc/sys/net, so the host stays unchanged.
"""

from __future__ import annotations

import os
import secrets
import signal
import subprocess
from contextlib import suppress
from pathlib import Path

from tests.support.niceness import with_niceness
from tests.support.waiting import TIMEOUT_SCALE, wait_until

_ENTER = """
echo $$ >"$2/cgroup.procs"
exec $4 unshare --pid --fork --kill-child --mount --uts --ipc --cgroup sh -ec "$0" "$1" "$3"
"""
_BOOT = """
hostname "$1"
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
mkdir dev/net dev/pts dev/shm
for node in "null 1 3" "zero 1 5" "full 1 7" "random 1 8" "urandom 1 9" "tty 5 0" "net/tun 10 200"
do
    set -- $node
    mknod -m 666 dev/$1 c $2 $3
done
mount -t devpts -o newinstance,ptmxmode=0666 devpts dev/pts
ln -s pts/ptmx dev/ptmx
ln -s /proc/self/fd dev/fd
for part in run tmp; do mount -t tmpfs -o mode=1777 $part $part; done
chmod 755 run
ip link set lo up
pivot_root . mnt
umount -l /mnt
exec env -i container=test PATH=/usr/sbin:/usr/bin:/sbin:/bin \
    setpriv --bounding-set -sys_time,-sys_module,-sys_boot /sbin/init
"""
# A real machine has its own CPU. Beside other tests, installing the package needs three shares.
_NICENESS = -5


def cgroup2_mount() -> Path:
    """Return the mount point of the host's cgroup v2 hierarchy."""
    for line in Path("/proc/self/mounts").read_text().splitlines():
        _, mount_point, kind, *_ = line.split()
        if kind == "cgroup2":
            return Path(mount_point)
    message = "no control groups of version 2"
    raise LookupError(message)


class SystemdMachine:
    """A machine that can be booted from a rootfs and powered off repeatedly."""

    def __init__(self, root: Path, hostname: str = "machine", netns: str = "") -> None:
        """Use the rootfs at `root`, which must have systemd installed.

        netns:  the name of a network namespace to boot in, instead of an isolated one.
        """
        self.root = root
        self.hostname = hostname
        self._enter_network = f"nsenter --net=/run/netns/{netns}" if netns else "unshare --net"
        self._cgroup = cgroup2_mount() / f"skep-test-{secrets.token_hex(3)}"
        self._process: subprocess.Popen[bytes] | None = None

    def boot(self) -> None:
        """Boot, and wait until systemd has started all units."""
        self._cgroup.mkdir()
        arguments = self.root, self._cgroup, self.hostname, self._enter_network
        self._process = subprocess.Popen(
            ["sh", "-ec", _ENTER, _BOOT, *arguments], stdin=subprocess.DEVNULL
        )
        wait_until(self._has_systemd, "systemd")
        state = self.run("systemctl", "is-system-running", "--wait", check=False).strip()
        assert state == "running", state + self.run("systemctl", "--failed", check=False)

    def _has_systemd(self) -> bool:
        with suppress(OSError):
            return Path(f"/proc/{self._init_pid()}/root/run/systemd/private").exists()
        return False

    def _init_pid(self) -> int:
        """Return the host pid of the machine's init process."""
        assert self._process is not None
        pid = self._process.pid
        return int((Path(f"/proc/{pid}/task/{pid}/children").read_text().split() or ["0"])[0])

    @property
    def mounted_root(self) -> Path:
        """The machine's root directory, including its mounts."""
        return Path(f"/proc/{self._init_pid()}/root")

    def run(self, *command: str, check: bool = True, is_inside: bool = True) -> str:
        """Run a command on the machine and return its stdout.

        With `is_inside=False`, run a host binary in the machine's network namespace.
        """
        namespaces = ("-a", "-r", "-w") if is_inside else ("-n",)
        environment = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "LANG": "C.UTF-8", "HOME": "/root"}
        result = subprocess.run(
            with_niceness(_NICENESS, "nsenter", "-t", str(self._init_pid()), *namespaces, *command),
            capture_output=True, text=True, check=False, timeout=120 * TIMEOUT_SCALE,
            env=environment if is_inside else None, start_new_session=True,
        )  # fmt: skip
        assert not check or result.returncode == 0, result.stdout[-2000:] + result.stderr[-2000:]
        return result.stdout

    def power_off(self) -> None:
        """Shut down cleanly with `systemctl poweroff`."""
        assert self._process is not None
        self.run("systemctl", "poweroff")
        self._process.wait(80 * TIMEOUT_SCALE)
        self._remove_cgroup()

    def destroy(self) -> None:
        """Kill all processes of the machine, and remove its cgroup."""
        if self._process is not None and self._process.poll() is None:
            os.kill(self._init_pid() or self._process.pid, signal.SIGKILL)
            self._process.wait()
        if self._cgroup.exists():
            wait_until(self._is_empty, "the machine's processes to exit")
            self._remove_cgroup()

    def _is_empty(self) -> bool:
        return "populated 0" in (self._cgroup / "cgroup.events").read_text()

    def _remove_cgroup(self) -> None:
        for directory, _, _ in os.walk(self._cgroup, topdown=False):
            Path(directory).rmdir()
