"""OCI bundles: one directory per container on tmpfs, used by the runtime and by conmon."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any, Protocol


class Bundles(Protocol):
    """Manages the bundle directories, `<exec root>/containers/<id>/`.

    A bundle contains config.json, and a subdirectory `exec/<exec id>/` for each exec process.
    With `has_secrets`, the bundle gets its own tmpfs, even if the exec root is on disk.
    """

    def directory(self, container_id: str) -> Path:
        """Return the path of a container's bundle, whether it exists or not."""

    async def create(self, container_id: str, *, has_secrets: bool = False) -> Path:
        """Create an empty bundle, replacing an older one; return its path. Errors: Internal."""

    async def write_config(self, container_id: str, spec: Mapping[str, Any]) -> None:
        """Write the OCI config into a new bundle.

        Errors:  Internal on a disk error; RuntimeFailed if /dev, /proc or /sys of the
                 container's rootfs is a symlink, which could redirect mounts to the host.
        """

    async def write_exec(
        self,
        container_id: str,
        exec_id: str,
        process: Mapping[str, Any],
        *,
        has_secrets: bool = False,
    ) -> Path:
        """Create an exec's directory with this OCI process object; return it. Errors: Internal."""

    async def remove_exec(self, container_id: str, exec_id: str) -> None:
        """Delete an exec's directory, if it exists."""

    async def remove(self, container_id: str) -> None:
        """Delete a bundle and its content, if it exists."""

    async def list_ids(self) -> set[str]:
        """Return the ids of the containers that have a bundle."""
