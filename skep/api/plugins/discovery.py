"""Find a plugin by its socket or spec file, in the directories that Docker searches.

The daemon's own plugins take precedence. Managed plugins come first; the daemon lists them in an
index file, so that its manager process can find them too. Next come the sockets and spec files in
the `plugins` directory under the daemon's exec root.

Source: Docker's documentation, "Docker Plugin API", section "Plugin discovery".
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import msgspec
from msgspec import Struct

from skep.api.errors import InvalidArgument, Unavailable
from skep.api.http.bodies import build_json_decoder
from skep.api.plugins.names import EXEC_ROOT_VARIABLE, PLUGIN_NAME

INDEX_FILE: Final = "managed/index.json"  # under the exec root

_SCHEMES: Final = ("unix://", "tcp://", "http://", "https://")
_MAX_SPEC_BYTES: Final = 64 << 10


class PluginError(Unavailable):
    """A plugin is missing, cannot be reached, or has refused a call. The message omits its name."""


class NoSuchPlugin(PluginError):
    """The plugin does not exist, or does not implement the required capability."""


def _get_exec_root() -> Path | None:
    value = os.environ.get(EXEC_ROOT_VARIABLE)
    return Path(value) if value else None


@dataclass(frozen=True, slots=True)
class PluginDirectories:
    """The directories that are searched for plugin sockets and spec files."""

    sockets: Path = Path("/run/docker/plugins")
    specs: tuple[Path, ...] = (Path("/etc/docker/plugins"), Path("/usr/lib/docker/plugins"))
    exec_root: Path | None = field(default_factory=_get_exec_root)

    def iter_search_path(self) -> Iterator[tuple[Path, tuple[str, ...]]]:
        """Yield each directory of legacy plugins with the suffixes of its files."""
        if self.exec_root is not None:
            yield self.exec_root / "plugins", (".sock", ".spec", ".json")
        yield self.sockets, (".sock",)
        for directory in self.specs:
            yield directory, (".spec", ".json")


class PluginTLSConfig(Struct, frozen=True, kw_only=True):
    """The TLS settings of a plugin with an `https` address."""

    InsecureSkipVerify: bool = False
    CAFile: str = ""
    CertFile: str = ""
    KeyFile: str = ""


class PluginAddress(Struct, frozen=True, kw_only=True):
    """The address of a plugin, as in a `.json` spec file."""

    Addr: str = ""
    TLSConfig: PluginTLSConfig | None = None


class ManagedAddress(PluginAddress, frozen=True, kw_only=True):
    """An enabled managed plugin's address. Capabilities come from its config, not a handshake."""

    capabilities: tuple[str, ...] = ()


_decode_spec = build_json_decoder(PluginAddress)


def find_plugin(name: str, directories: PluginDirectories) -> PluginAddress:
    """Return a plugin's address. A socket wins over a spec file. Blocks. Errors: PluginError."""
    try:
        if managed := _read_index(directories).get(name):
            return managed
        if not PLUGIN_NAME.fullmatch(name):
            raise NoSuchPlugin("plugin not found: it is not installed, or not enabled")
        if path := _find_file(name, directories):
            is_socket = path.suffix == ".sock"
            return PluginAddress(Addr=f"unix://{path}") if is_socket else _read_spec(path)
    except OSError as error:
        raise PluginError(f"cannot read {error.filename}: {error.strerror}") from error
    raise NoSuchPlugin(
        f"plugin not found: there is no {directories.sockets / name}.sock, and no spec file in "
        + " or ".join(map(str, directories.specs))
    )


def list_legacy_plugins(directories: PluginDirectories) -> dict[str, int]:
    """Map each legacy plugin's name to the ctime of its file, in nanoseconds. Blocks."""
    plugins = {}
    for directory, suffixes in directories.iter_search_path():
        with suppress(OSError):
            for path in directory.iterdir():
                name = path.stem if path.suffix in suffixes else path.name
                with suppress(OSError):
                    if PLUGIN_NAME.fullmatch(name) and (file := _find_file(name, directories)):
                        plugins[name] = file.stat().st_ctime_ns
    return plugins


def _read_index(directories: PluginDirectories) -> dict[str, ManagedAddress]:
    if directories.exec_root is None:
        return {}
    path = directories.exec_root / INDEX_FILE
    try:
        return msgspec.json.decode(path.read_bytes(), type=dict[str, ManagedAddress])
    except FileNotFoundError:
        return {}
    except msgspec.MsgspecError:
        raise PluginError(f"{path} is damaged: restart the daemon") from None


def _find_file(name: str, directories: PluginDirectories) -> Path | None:
    for directory, suffixes in directories.iter_search_path():
        for path in _iter_candidates(directory, name, *suffixes):
            with suppress(PermissionError):  # a rootless daemon skips root's plugins
                if path.is_socket() if path.suffix == ".sock" else path.is_file():
                    return path
    return None


def _iter_candidates(directory: Path, name: str, *suffixes: str) -> Iterator[Path]:
    for suffix in suffixes:
        yield directory / f"{name}{suffix}"
        yield directory / name / f"{name}{suffix}"


def _read_spec(path: Path) -> PluginAddress:
    """Read a spec file. Errors never quote its content, since the address may hold credentials."""
    with path.open("rb") as file:
        content = file.read(_MAX_SPEC_BYTES)
    try:
        is_json = path.suffix == ".json"
        spec: PluginAddress = (
            _decode_spec(content) if is_json else PluginAddress(Addr=content.decode().strip())
        )
    except (InvalidArgument, UnicodeDecodeError):
        raise PluginError(f"{path} is not a valid spec file") from None
    if not spec.Addr.startswith(_SCHEMES):
        raise PluginError(f"the address in {path} must begin with one of {', '.join(_SCHEMES)}")
    return spec
