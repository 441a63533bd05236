"""Populate an empty volume with the image's files at its mount point."""

from __future__ import annotations

from pathlib import Path

from engine.volumes.driver import get_driver
from engine.volumes.env import VolumesEnv


async def copy_up(
    env: VolumesEnv,
    container_root: Path,
    destination: str,
    volume: str,
    subpath: str = "",
) -> None:
    """If the volume is empty, fill it with the content of `destination` in the container's rootfs.

    Call it after mounting the volume and the rootfs, and before starting the container.
    Errors:  NoSuchVolume, Internal.
    """
    async with env.store.lock(volume):
        record = env.store.get(volume)
        await get_driver(env, record).copy_up(record, container_root, destination, subpath)
