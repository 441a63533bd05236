"""The file that passes registry settings to a manager. It uses the same keys as daemon.json."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from skep.api.errors import InvalidArgument
from skep.process.atomic_files import replace_file_unsynced
from skep.registry.core.settings import parse_insecure_registries, parse_mirrors
from skep.registry.port import RegistrySettings

FILE_NAME: Final = "registries.json"
"""The daemon writes this file beside its manager's socket."""


class RegistryConfig(Struct, frozen=True, kw_only=True, omit_defaults=True, rename="kebab"):
    """Implements `RegistrySettings`."""

    insecure_registries: tuple[str, ...] = ()
    is_insecure_on_any_port: bool = False
    registry_mirrors: tuple[str, ...] = ()

    @property
    def max_download_attempts(self) -> int:
        """The number of attempts per download; kept low because a client is waiting."""
        return 2


def read_registry_config(path: Path) -> RegistryConfig:
    """Return the settings in a file; the defaults if it is missing. Errors: InvalidArgument."""
    try:
        config = msgspec.json.decode(path.read_bytes(), type=RegistryConfig)
    except FileNotFoundError:
        return RegistryConfig()
    except (OSError, msgspec.MsgspecError) as error:
        raise InvalidArgument(
            f"cannot read the settings of registries in {path}: {error}"
        ) from error
    return replace(
        config,
        insecure_registries=parse_insecure_registries(config.insecure_registries),
        registry_mirrors=parse_mirrors(config.registry_mirrors),
    )


def write_registry_config(path: Path, settings: RegistrySettings) -> None:
    """Write the settings, or remove the file if they are empty. Errors: OSError."""
    if not settings.insecure_registries and not settings.registry_mirrors:
        path.unlink(missing_ok=True)
        return
    config = RegistryConfig(
        insecure_registries=settings.insecure_registries,
        is_insecure_on_any_port=settings.is_insecure_on_any_port,
        registry_mirrors=settings.registry_mirrors,
    )
    replace_file_unsynced(path, msgspec.json.encode(config), temporary=path.with_suffix(".new"))
