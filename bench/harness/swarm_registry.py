"""Swarms whose LAN also has a registry, on its own host, and the tasks that serve on them."""

from __future__ import annotations

import random
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

from bench.harness.swarms import Swarm, swarms
from tests.integration.cluster.lan import Lan
from tests.integration.cluster.lan_registry import LanRegistry
from tests.integration.node.images import ImageFile, make_layer
from tests.integration.node.registry import run_registry


@contextmanager
def swarms_with_registries(size: int, *, alone: bool) -> Iterator[list[tuple[Swarm, LanRegistry]]]:
    """Yield swarms as `swarms` does, each with an empty registry at the same address."""
    flags = ("--insecure-registry", f"{Lan('', size).address(size)}:5000")
    with ExitStack() as stack:
        pairs = []
        for swarm in stack.enter_context(swarms(size, flags, alone=alone, outsiders=1)):
            registry = LanRegistry(stack.enter_context(run_registry()), swarm.manager.network, size)
            stack.callback(registry.stop)
            registry.start()
            pairs.append((swarm, registry))
        yield pairs


def make_random_layer(directory: str, size_bytes: int, file_count: int) -> bytes:
    """Return a layer of incompressible files. The directory's name is their seed."""
    generator = random.Random(directory)
    files = [
        ImageFile(f"{directory}/{number}", generator.randbytes(size_bytes // file_count), 0o644)
        for number in range(file_count)
    ]
    return make_layer(files, directories=[directory])


def list_serving_tasks(swarm: Swarm) -> list[dict[str, Any]]:
    """Return the tasks that run, have passed their health check, and are not being stopped."""
    return [
        task
        for task in swarm.manager.get("/tasks")
        if task["DesiredState"] == task["Status"]["State"] == "running"
    ]
