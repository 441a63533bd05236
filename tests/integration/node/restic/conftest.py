"""Fixtures for the steps of backups."""

import os
import shutil

import pytest

from tests.integration.node.restic.harness import run_node
from tests.support.programs import require_program


@pytest.fixture(params=["distribution", "newest"])
def restic_version(request, monkeypatch):
    """Put the distribution's restic on the PATH, or the newest."""
    if request.param == "newest":
        directory = require_program("restic").parent
        monkeypatch.setenv("PATH", f"{directory}:{os.environ['PATH']}")
    elif shutil.which("restic") is None:
        pytest.skip("needs restic")


@pytest.fixture
async def node(tmp_path):
    """Yield a node with the empty volume `data`; its repository is a folder, not yet created."""
    if shutil.which("restic") is None:
        pytest.skip("needs restic")
    async with run_node(tmp_path / "repository") as started:
        yield started
