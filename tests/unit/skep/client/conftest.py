"""Fixtures that keep the user's own Docker settings out of the tests of `skep`."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.fakes.scripted_daemon import ScriptedDaemon, serve_script


@pytest.fixture(autouse=True)
def docker_config(
    tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch
) -> Path:
    """Return an empty directory that DOCKER_CONFIG names, and unset Docker's other variables."""
    for name in list(os.environ):
        if name.startswith("DOCKER_") or name in ("NO_COLOR", "SKEP_ENV", "SKEP_TOKEN"):
            monkeypatch.delenv(name)
    directory = tmp_path_factory.mktemp("docker")
    monkeypatch.setenv("DOCKER_CONFIG", str(directory))
    return directory


@pytest.fixture
def scripted_daemon(monkeypatch: pytest.MonkeyPatch) -> Iterator[ScriptedDaemon]:
    """Yield a server on loopback that DOCKER_HOST names."""
    with serve_script() as daemon:
        monkeypatch.setenv("DOCKER_HOST", daemon.url)
        yield daemon
