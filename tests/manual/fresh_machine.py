"""Run `make` as on a machine without Skep: in namespaces that hide this machine's own state."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

_SET_UP = "mount -t tmpfs tmpfs /run; mount -t tmpfs tmpfs /var/lib; ip link set lo up\n"


def command(script: str) -> list[str]:
    """Return a command that runs the script. Its processes, network and data end with it."""
    return [
        *("unshare", "--net", "--mount", "--pid", "--kill-child", "--mount-proc"),
        *("bash", "-e", "-o", "pipefail", "-c", _SET_UP + script),
    ]


def environment(home: Path) -> dict[str, str]:
    """Return an environment without `skep` on its PATH, which keeps the user's files in `home`."""
    path = [entry for entry in os.get_exec_path() if not Path(entry, "skep").exists()]
    # `docker` may share its directory with `skep`.
    (home / "docker").symlink_to(shutil.which("docker"))
    return {
        **os.environ,
        "PATH": os.pathsep.join([str(home / "bin"), str(home), *path]),
        "SKEP_BIN": str(home / "bin"),
        "SKEP_CLUSTER_CGROUP": f"skep-test-{os.getpid()}",  # cgroups are not hidden
        "SKEP_STATE": str(home),
        "DOCKER_CONFIG": str(home / "cli"),
    }
