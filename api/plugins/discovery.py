"""Find a plugin by its socket or spec file, in the directories that Docker searches.

Source: Docker's documentation, "Docker Plugin API", section "Plugin discovery".
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from msgspec import Struct

from api.errors import InvalidArgument, Unavailable
from api.http.bodies import build_json_decoder

_SCHEMES: Final = ("unix://", "tcp://", "http://", "https://")
_MAX_SPEC_BYTES: Final = 64 << 10


class PluginError(Unavailable):
    """A plugin is missing, cannot be reached, or has refused a call. The message omits its name."""


@dataclass(frozen=True, slots=True)
class PluginDirectories:
    """The directories with plugins' sockets, and with their spec files."""

    sockets: Path = Path("/run/docker/plugins")
    specs: tuple[Path, ...] = (Path("/etc/docker/plugins"), Path("/usr/lib/docker/plugins"))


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


_decode_spec = build_json_decoder(PluginAddress)


def find_plugin(name: str, directories: PluginDirectories) -> PluginAddress:
    """Return a plugin's address. A socket wins over a spec file. Blocks. Errors: PluginError."""
    try:
        for path in _iter_candidates(directories.sockets, name, ".sock"):
            if path.is_socket():
                return PluginAddress(Addr=f"unix://{path}")
        for directory in directories.specs:
            for path in _iter_candidates(directory, name, ".spec", ".json"):
                if path.is_file():
                    return _read_spec(path)
    except OSError as error:
        raise PluginError(f"cannot read {error.filename}: {error.strerror}") from error
    raise PluginError(
        f"plugin not found: there is no {directories.sockets / name}.sock, and no spec file in "
        + " or ".join(map(str, directories.specs))
    )


def _iter_candidates(directory: Path, name: str, *suffixes: str) -> Iterator[Path]:
    for suffix in suffixes:
        yield directory / f"{name}{suffix}"
        yield directory / name / f"{name}{suffix}"


def _read_spec(path: Path) -> PluginAddress:
    """Read a spec file. No error quotes it, because an address may have credentials."""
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
