"""Populate an empty volume with the image's files at its mount point."""

from __future__ import annotations

from pathlib import Path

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
        # The copy can be atomic only if the volume is a plain directory that no other container
        # has mounted, because the directory is then replaced by a rename.
        is_exclusive = (
            len(env.store.active_mounts(volume)) <= 1 and not record.options and not subpath
        )
        await env.disk.copy_up(
            volume, subpath, container_root, destination, is_exclusive=is_exclusive
        )
