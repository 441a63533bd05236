"""A project's folder and its simulated cluster."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace

import pytest
from structlog.testing import capture_logs

from skep.client import waiting
from skep.client.deploy import follow
from tests.fakes.scripted_daemon import ScriptedDaemon
from tests.unit.manager.stacks.harness import Shop
from tests.unit.skep.client.commands.project.harness import ManagerRoutes, Project


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    (tmp_path / "shop").mkdir()
    monkeypatch.chdir(tmp_path / "shop")
    return tmp_path / "shop"


@pytest.fixture
def shop(scripted_daemon: ScriptedDaemon, monkeypatch: pytest.MonkeyPatch) -> Iterator[Shop]:
    """Yield the cluster. Its time passes only while a command or the test waits."""
    with capture_logs(), closing(Shop()) as cluster:
        scripted_daemon.responses = ManagerRoutes(scripted_daemon, cluster)
        scripted_daemon.responses["/version"] = {"Version": "0.5.0"}  # a route of the daemon
        clock = SimpleNamespace(monotonic=cluster.clock.time, sleep=lambda _: cluster.wait(3))
        monkeypatch.setattr(waiting, "time", clock)
        monkeypatch.setattr(follow, "time", clock)
        yield cluster


@pytest.fixture
def project(shop: Shop, capsys: pytest.CaptureFixture[str]) -> Project:
    return Project(shop, capsys)
