"""The hook that keeps apt from removing Skep in an upgrade. The booted systems run it under apt."""

import subprocess
from pathlib import Path

import pytest

SCRIPT = Path(__file__).parents[2] / "packaging/deb/check_removal.sh"
REMOVAL = "skep 0.6.0~debian12 > - **REMOVE**"
UPGRADE = "libc6 2.36-9 < 2.41-12 /var/cache/apt/archives/libc6.deb"
INSTALLATION = "podman - < 4.3.1 /var/cache/apt/archives/podman.deb"


@pytest.mark.parametrize(
    ("command", "steps", "exit_code"),
    [
        ("apt full-upgrade", [REMOVAL, UPGRADE], 1),
        ("apt install skeptic", [UPGRADE, REMOVAL], 1),
        ("apt full-upgrade", [UPGRADE, "skeptic 1.0 > - **REMOVE**"], 0),
        ("apt full-upgrade skep-", [REMOVAL, UPGRADE], 0),
        ("apt-get remove skep:amd64 -y", [REMOVAL, UPGRADE], 0),
        ("apt purge runc", [REMOVAL], 0),
        ("apt install podman runc-", [REMOVAL, INSTALLATION], 0),
    ],
)
def test_only_an_upgrade_that_removes_skep_unasked_is_refused(command, steps, exit_code):
    lines = ["VERSION 2", f"CommandLine::AsString={command.replace(' ', '%20')}", "", *steps, ""]

    result = subprocess.run(
        [SCRIPT], input="\n".join(lines), capture_output=True, text=True, check=False
    )

    assert (result.returncode, bool(result.stdout)) == (exit_code, bool(exit_code))
