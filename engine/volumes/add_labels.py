"""Add labels to a volume. Docker's API has no such operation; the swarm's agent uses it."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec.structs import replace

from engine.volumes.env import VolumesEnv


async def add_labels(env: VolumesEnv, name: str, labels: Mapping[str, str]) -> None:
    """Add or overwrite labels of a volume. Errors: NoSuchVolume."""
    async with env.store.lock(name):
        record = env.store.get(name)
        merged = {**(record.labels or {}), **labels}
        if merged != record.labels:
            await env.store.put(replace(record, labels=merged))
