"""Kernel features and devices that a container's configuration depends on."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Protocol

from engine.core.runtime.cdi import CdiSpec
from engine.core.runtime.kernel_features import Device, KernelFeatures


class Kernel(Protocol):
    """Reports the kernel's features and the host's devices."""

    def features(self) -> KernelFeatures:
        """Return the kernel's features, which are read once and cached."""

    def is_slice_active(self, path: str) -> bool:
        """Return whether systemd has created the slice at this path; True without systemd."""
        ...

    async def list_devices(self) -> Sequence[Device]:
        """Return every device node below /dev, for a privileged container."""

    async def find_devices(self, path: str) -> Sequence[Device]:
        """Return the device at a host path, or all devices below a directory.

        The returned paths are the host's.
        Errors:  InvalidArgument if there is none: `error gathering device information while adding
                 custom device "PATH": no such file or directory`.
        """

    async def cdi_specs(self, directories: Sequence[Path]) -> Sequence[CdiSpec]:
        """Return the CDI device specifications in these directories, lowest precedence first."""

    async def binfmt_handlers(self) -> Sequence[str]:
        """Return the text of each binfmt_misc entry."""

    async def read_propagation(self, path: str) -> tuple[str, str]:
        """Return the mount point containing a path, and its mode: shared, slave or private."""
