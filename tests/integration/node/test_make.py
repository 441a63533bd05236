"""`make up` and `make down`, with private directories and names."""

from __future__ import annotations

import os
import secrets
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

REPOSITORY = Path(__file__).parents[3]


@dataclass
class NodeSandbox:
    """The directory and name of a test node. `run` calls a script in packaging/."""

    root: Path
    name: str

    def run(self, script: str, **more: str) -> subprocess.CompletedProcess[str]:
        """Run a script with this sandbox's settings."""
        flags = (
            f"--config-file {self.root}/none.json --data-root {self.root}/data "
            f"--exec-root {self.root}/run --bridge {self.name} --firewall-table {self.name}"
        )
        settings = {
            "SKEP_SOCKET": f"{self.root}/skep.sock",
            "SKEP_FLAGS": flags,
            "SKEP_DATA_ROOT": f"{self.root}/data",
            "SKEP_EXEC_ROOT": f"{self.root}/run",
            "SKEP_BRIDGE": self.name,
            "SKEP_TABLE": self.name,
            "SKEP_STATE": f"{self.root}/state",
        }
        return subprocess.run(
            [str(REPOSITORY / "packaging" / script)],
            env={**os.environ, **settings, **more},
            capture_output=True,
            text=True,
            check=False,
            timeout=100,
        )


@pytest.fixture
def sandbox(tmp_path: Path) -> Iterator[NodeSandbox]:
    """Yield a sandbox without a node, and take down anything that the test leaves."""
    new_sandbox = NodeSandbox(tmp_path, f"mk{secrets.token_hex(3)}")
    (tmp_path / "none.json").write_text("{}")
    yield new_sandbox
    new_sandbox.run("down.sh", PURGE="1")
    for family in ("ip", "ip6"):  # down.sh keeps these tables while forwarding is on
        table = [family, f"{new_sandbox.name}-router"]
        subprocess.run(["nft", "delete", "table", *table], capture_output=True, check=False)


def test_up_runs_the_demo_and_down_leaves_nothing(sandbox: NodeSandbox) -> None:
    up = sandbox.run("up.sh")

    assert up.returncode == 0, up.stdout + up.stderr
    assert "Hello from container" in up.stdout
    assert f"docker context create skep --docker host=unix://{sandbox.root}/skep.sock" in up.stdout

    again = sandbox.run("up.sh")
    down = sandbox.run("down.sh", PURGE="1")

    assert "answers" in again.stdout
    assert down.returncode == 0, down.stdout + down.stderr
    assert sorted(path.name for path in sandbox.root.iterdir()) == ["none.json", "state"]
    assert str(sandbox.root) not in Path("/proc/self/mountinfo").read_text()
    assert not Path("/sys/class/net", sandbox.name).exists()
    tables = subprocess.run(["nft", "list", "tables"], capture_output=True, text=True, check=True)
    assert sandbox.name not in tables.stdout.split()


def test_down_without_a_node_succeeds(sandbox: NodeSandbox) -> None:
    assert sandbox.run("down.sh").returncode == 0


def test_down_keeps_a_foreign_data_directory(sandbox: NodeSandbox) -> None:
    precious = sandbox.root / "data" / "volumes" / "db"
    precious.mkdir(parents=True)

    down = sandbox.run("down.sh", PURGE="1")

    assert f"{sandbox.root}/data is not deleted: it is not Skep's" in down.stderr
    assert precious.exists()


def test_up_reports_why_the_daemon_cannot_start(sandbox: NodeSandbox) -> None:
    up = sandbox.run("up.sh", SKEP_FLAGS="--no-such-flag")

    assert up.returncode == 1
    assert "no-such-flag" in up.stderr
