"""A node's description for its managers."""

from __future__ import annotations

from agent.swarm.core.description import build_node_description
from engine.system.info import info
from tests.unit.engine.system.environments import environment


async def test_engine_version_is_skeps_own_and_not_dockers_release() -> None:
    description = build_node_description(await info(environment()), "0.7.0")

    assert description.Engine.EngineVersion == "0.7.0"
