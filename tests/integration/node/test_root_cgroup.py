"""A daemon in a container leaves the root cgroup, so that it can create child cgroups."""

from __future__ import annotations

import secrets
import sys

from tests.integration.cluster.lan import run
from tests.integration.node.systemd_machine import cgroup2_mount

LEAVE = "from agent.startup.root_cgroup import leave_root_cgroup; leave_root_cgroup()"
INSIDE = f'mount -t cgroup2 none /sys/fs/cgroup; "$0" -c "{LEAVE}"; grep ^0: /proc/$$/cgroup'


def test_all_processes_of_the_container_leave_the_root_cgroup() -> None:
    cgroup = cgroup2_mount() / f"skep-test-{secrets.token_hex(3)}"
    cgroup.mkdir()
    enter = ("sh", "-ec", f'echo $$ >{cgroup}/cgroup.procs; exec "$@"', "-")
    script = f"mount -t tmpfs none /sys/fs/cgroup; {INSIDE}"
    try:
        membership = run(
            *enter, "unshare", "--cgroup", "--mount", "sh", "-ec", script, sys.executable
        )
    finally:
        run("rmdir", f"{cgroup}/init", str(cgroup), check=False)

    assert membership == "0::/init\n"
