"""GET /version."""

from __future__ import annotations

from engine.system.version import version
from tests.unit.engine.system.environments import environment


async def test_version_lists_the_engine_and_its_components() -> None:
    response = await version(environment())

    assert (
        response.Version,
        response.ApiVersion,
        response.MinAPIVersion,
        response.Os,
        response.Arch,
        response.KernelVersion,
        response.GitCommit,
    ) == ("29.8.0", "1.56", "1.24", "linux", "amd64", "6.1.0-test", "1234567")
    assert [(component.Name, component.Version) for component in response.Components] == [
        ("Engine", "29.8.0"),
        ("Skep", "0.1.0"),
        ("runc", "1.1.5"),
        ("conmon", "2.1.6"),
    ]
