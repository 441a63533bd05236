"""Remove a container's reference to a volume."""

from __future__ import annotations

from engine.volumes.env import VolumesEnv


def release(env: VolumesEnv, name: str, container_id: str) -> None:
    """Undo `acquire`; does nothing if the volume was not acquired."""
    env.store.release(name, container_id)
