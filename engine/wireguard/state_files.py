"""Store what a node needs to bring WireGuard back without its managers. All methods block."""

from __future__ import annotations

import shutil
from contextlib import suppress
from pathlib import Path
from typing import Annotated, Final

import msgspec
from msgspec import Meta, Struct

from engine.wireguard.core.mtu import DEFAULT_MTU, MIN_MTU
from skep.api.types.networking.wireguard import WireGuardConfig
from skep.process.atomic_files import replace_file
from skep.process.mirrored_file import DECODE_ERRORS, MirroredFile

_ENDPOINT: Final = r"^(\d+(\.\d+){3}|\[\S+\]):\d+$"


class LearnedPaths(Struct, frozen=True, kw_only=True):
    """The endpoints that worked last, by node id, and the MTU of the routes.

    A node behind NAT can be reached only at the endpoint from which it has dialled out.
    """

    endpoints: dict[str, Annotated[str, Meta(pattern=_ENDPOINT)]] = {}
    mtu: Annotated[int, Meta(ge=MIN_MTU, le=DEFAULT_MTU)] = DEFAULT_MTU


class StateFiles:
    """`config.json` and `paths.json`. The existence of the first means that WireGuard is on."""

    def __init__(self, directory: Path) -> None:
        self.config_path = directory / "config.json"
        self._config = MirroredFile(self.config_path)
        self._paths_path = directory / "paths.json"

    def load_config(self) -> WireGuardConfig | None:
        """Return the saved configuration, if any. Errors: OSError, DECODE_ERRORS."""
        try:
            return self._config.repair(msgspec.json.Decoder(WireGuardConfig).decode)
        except FileNotFoundError:
            return None

    def save_config(self, config: WireGuardConfig) -> None:
        """Save the configuration. Errors: OSError."""
        self.config_path.parent.mkdir(mode=0o700, exist_ok=True)
        self._config.write(msgspec.json.encode(config))

    def load_paths(self) -> LearnedPaths:
        """Return the saved paths; none if the file is unreadable, since they can be found again."""
        try:
            return msgspec.json.decode(self._paths_path.read_bytes(), type=LearnedPaths)
        except (OSError, *DECODE_ERRORS):
            return LearnedPaths()

    def save_paths(self, paths: LearnedPaths) -> None:
        """Save the paths. Errors: OSError."""
        replace_file(self._paths_path, msgspec.json.encode(paths))

    def remove_directory(self) -> None:
        """Delete all files, including the keys. Errors: OSError."""
        self._config.delete()
        with suppress(FileNotFoundError):
            shutil.rmtree(self.config_path.parent)
