"""Versions of the engine and of its programs."""

from __future__ import annotations

from engine.system.version import version
from tests.unit.engine.system.environments import environment


async def test_version_tells_what_it_stands_on() -> None:
    found = await version(environment())

    assert ("29.8.0", "1.56", "1.24", "linux", "amd64", "6.1.0-test", "1234567") == (
        found.Version,
        found.ApiVersion,
        found.MinAPIVersion,
        found.Os,
        found.Arch,
        found.KernelVersion,
        found.GitCommit,
    )
    assert [("Engine", "29.8.0"), ("Skep", "0.1.0"), ("runc", "1.1.5"), ("conmon", "2.1.6")] == [
        (each.Name, each.Version) for each in found.Components
    ]
