"""The directories and the configuration of a rootless daemon."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from typing import Any

from msgspec import Struct

from agent.rootless.core.options import apply_rootless_defaults
from agent.startup.config import DaemonConfig, build_config, build_with_flags, read_file
from agent.startup.origin import read_origin
from skep.client.connection.rootless import SOCKET_NAME, find_runtime_dir, get_xdg_dir

SOURCE_VARIABLE = "_SKEP_ROOTLESS_CONFIG"


class ConfigSource(Struct, frozen=True, kw_only=True):
    """The directories, config file and flags from which the configuration is built.

    The supervisor resolves them on the host, because the user appears as root inside the
    namespaces, and passes them to the daemon in the environment variable `SOURCE_VARIABLE`.
    """

    config_dir: str
    data_dir: str
    runtime_dir: str
    file: str = ""
    flags: dict[str, Any] = {}

    @property
    def state_dir(self) -> Path:
        """The directory that holds the supervisor's pid file and RootlessKit's state."""
        return Path(self.runtime_dir, "skep-rootless")

    @property
    def default_data_root(self) -> Path:
        """The default data root.

        A data root is group-traversable, so it is nested inside the private `data_dir`.
        """
        return Path(self.data_dir, "data")


def locate_config(file: Path | None, flags: dict[str, Any]) -> ConfigSource:
    """Build the config source from the user's XDG directories and the command-line options."""
    return ConfigSource(
        config_dir=str(get_xdg_dir("XDG_CONFIG_HOME", ".config") / "skep"),
        data_dir=str(get_xdg_dir("XDG_DATA_HOME", ".local/share") / "skep"),
        runtime_dir=str(find_runtime_dir()),
        file=str(file.absolute()) if file else "",
        flags=flags,
    )


def read_rootless_config(source: ConfigSource) -> DaemonConfig:
    """Read daemon.json, and apply flags and defaults. Errors: InvalidConfiguration, NeedsRoot."""
    path = Path(source.file or Path(source.config_dir, "daemon.json"))
    values = read_file(path, must_exist=bool(source.file))
    return build_with_flags(values, source.flags, path, partial(_build_with_defaults, source, path))


def _build_with_defaults(source: ConfigSource, path: Path, values: dict[str, Any]) -> DaemonConfig:
    build_config(values, path)  # validates the types
    values = apply_rootless_defaults(
        values, data_root=source.default_data_root, socket=Path(source.runtime_dir, SOCKET_NAME)
    )
    return build_config(values, path, read_origin)
