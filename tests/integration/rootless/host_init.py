"""Pid 1 of a test host: `host_init.py HOME CGROUP_VERSION PATH...`, run in new namespaces.

It adds a user, lets her read the paths, and exits at the end of stdin. All changes are private.
"""

import os
import signal
import stat
import subprocess
import sys
from pathlib import Path

USER, UID, FIRST_SUBORDINATE_ID = "alice", 54_321, 3_000_000
ADDRESS = "203.0.113.1"
_SETUP = f"""
mount -t tmpfs -o mode=755,nosuid,nodev tmpfs /run
mkdir -p /run/etc/upper /run/etc/work /run/user/{UID} /dev/net
mount -t tmpfs -o mode=700,nosuid,nodev,uid={UID},gid={UID} tmpfs /run/user/{UID}
mount -t overlay -o lowerdir=/etc,upperdir=/run/etc/upper,workdir=/run/etc/work overlay /etc
echo "{USER}:x:{UID}:{UID}::$1:/bin/sh" >> /etc/passwd
echo {USER}:x:{UID}: >> /etc/group
echo {USER}:{FIRST_SUBORDINATE_ID}:65536 | tee /etc/subuid > /etc/subgid
rm -f /etc/resolv.conf
echo nameserver 127.0.0.53 > /etc/resolv.conf
printf '127.0.0.1 localhost\\n::1 localhost\\n' > /etc/hosts
mount -t tmpfs -o mode=755 tmpfs /dev/net
mknod -m 666 /dev/net/tun c 10 200
ip link set lo up
ip address add {ADDRESS}/32 dev lo
if [ "$2" = 2 ] && [ ! -e /sys/fs/cgroup/cgroup.controllers ]; then
    umount --lazy /sys/fs/cgroup
    mount -t cgroup2 cgroup2 /sys/fs/cgroup
fi
"""


def _expose(paths):
    """Replace each private parent, such as /root, by a directory with only these paths."""
    fds = {path: os.open(path, os.O_PATH) for path in sorted(paths)}
    for path, fd in fds.items():
        for parent in reversed(path.parents):
            parent.mkdir(exist_ok=True)
            if not parent.stat().st_mode & stat.S_IXOTH:
                subprocess.run(["mount", "-t", "tmpfs", "-omode=755", "tmpfs", parent], check=True)
        if not path.exists():
            path.mkdir()
            command = ["mount", "--no-canonicalize", "--bind", f"/proc/self/fd/{fd}", path]
            subprocess.run(command, check=True, pass_fds=[fd])


if __name__ == "__main__":
    home, cgroup_version, *readable = sys.argv[1:]
    os.umask(0o022)
    subprocess.run(["sh", "-ec", _SETUP, "-", home, cgroup_version], check=True)
    _expose(map(Path, [home, *readable]))
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # reaps orphans
    os.write(1, b"ready\n")
    sys.stdin.read()
