"""A node has the compatibility level of the release that it last ran, or that of its swarm."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from agent.startup.origin import follow_cluster_level, read_origin, set_node_level, write_origin
from engine.settings import LiveSettings, Settings
from skep.api.compatibility import NEWEST_LEVEL, CompatibilityLevel
from skep.api.errors import Internal

OLD, NEW = CompatibilityLevel.V0_2, CompatibilityLevel.V0_3


@pytest.mark.parametrize(
    ("files", "level"),
    [
        ((), NEWEST_LEVEL),
        (("engine-id",), OLD),
        (("engine-id", "build"), OLD),
        (("engine-id", "build", "origin.json"), NEW),
    ],
    ids=["new", "0.1.0", "0.2.0", "0.3.0"],
)
def test_level_is_that_of_the_last_release_at_every_start(tmp_path: Path, files, level) -> None:
    for name in files:
        (tmp_path / name).write_text("{}")

    write_origin(tmp_path, read_origin(tmp_path))
    (tmp_path / "build").touch()

    assert read_origin(tmp_path).compatibility_level is level


@pytest.mark.parametrize(("sent", "level"), [("", OLD), ("0.3.0", NEW), ("9.0.0", NEWEST_LEVEL)])
async def test_node_stores_the_level_of_its_swarm(tmp_path: Path, sent: str, level) -> None:
    (tmp_path / "build").touch()
    settings = LiveSettings(Settings(data_root=tmp_path), OLD)

    await follow_cluster_level(settings, sent)

    origin = read_origin(tmp_path)
    assert (settings.compatibility_level, origin.compatibility_level) == (level, level)
    assert origin.has_exact_registry_ports


async def test_level_that_cannot_be_stored_is_not_applied(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    settings = LiveSettings(Settings(data_root=tmp_path / "file"), OLD)

    with pytest.raises(Internal, match="cannot write"):
        await set_node_level(settings, NEW)

    assert settings.compatibility_level is OLD


async def test_newer_level_is_stored_so_that_release_0_4_still_reads_the_file(tmp_path) -> None:
    await follow_cluster_level(LiveSettings(Settings(data_root=tmp_path), OLD), "0.5.0")

    assert json.loads((tmp_path / "origin.json").read_text())["compatibility_level"] == "0.4.0"
    assert read_origin(tmp_path).compatibility_level is CompatibilityLevel.V0_5


def test_node_of_release_0_4_keeps_its_level(tmp_path) -> None:
    (tmp_path / "origin.json").write_text('{"compatibility_level":"0.4.0"}')

    assert read_origin(tmp_path).compatibility_level is CompatibilityLevel.V0_4
