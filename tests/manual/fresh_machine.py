"""Run `make` as on a machine without Skep: in namespaces that hide this machine's own state."""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path

from tests.manual.pages import ROOT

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


def run_on_fresh_machine(script: str, home: Path) -> str:
    # The nodes' logs end with the machine, so a script that fails prints them.
    script = f"trap '[ $? = 0 ] || tail -n 40 /var/lib/skep-cluster/*.log' EXIT\n{script}"
    transcript = home / "transcript.log"
    try:
        with transcript.open("w") as output:
            result = subprocess.run(
                command(script), cwd=ROOT, env=environment(home),
                stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT, check=False,
            )  # fmt: skip
    except BaseException:  # the test's time-out
        print(transcript.read_text())  # noqa: T201 - shows the command that hung
        raise
    assert result.returncode == 0, transcript.read_text()
    return transcript.read_text()
