"""Add a container's reference to a volume."""

from __future__ import annotations

from engine.volumes.env import VolumesEnv


def acquire(env: VolumesEnv, name: str, container_id: str) -> None:
    """Protect the volume from removal until `release`.

    The reference is kept only in memory, so restoring the container acquires it again at startup.

    Errors:  NoSuchVolume.
    """
    env.store.get(name)  # raises if the volume does not exist
    env.store.acquire(name, container_id)
