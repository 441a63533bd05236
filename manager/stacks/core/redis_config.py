"""Parse the settings of Redis or Valkey that choose the files which it loads and writes."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

_SETTINGS: Final = ("appendonly", "appenddirname", "appendfilename", "dbfilename", "save")
_OPTION: Final = re.compile(r"""--([a-z]+)(?:[\s'"]+([\w.][\w.-]*))?""")
_SERVER: Final = re.compile(r"(?:redis|valkey)-server\s*")
_PATH: Final = re.compile(r"""['"]?(/[^\s'";]+)""")
_DIRECTIVE: Final = re.compile(r"""^[ \t]*([a-zA-Z]+)[ \t]+['"]?([\w.-]*)""", re.MULTILINE)


def parse_options(command: str) -> dict[str, str]:
    """Return these settings from a command. They take precedence over its configuration file."""
    return {name: value for name, value in _OPTION.findall(command) if name in _SETTINGS}


def find_config_path(command: str) -> str:
    """Return the configuration file that a command names; "" if it names none."""
    path = _PATH.match(_SERVER.split(command, maxsplit=1)[-1])
    return path[1] if path else ""


def parse_config(data: bytes) -> dict[str, str]:
    """Return the settings in a configuration file."""
    return {name.lower(): v for name, v in _DIRECTIVE.findall(data.decode(errors="replace"))}


def get_loaded_file(settings: Mapping[str, str]) -> str:
    """Return the one file that the server loads at its start."""
    if settings.get("appendonly", "").lower() != "yes":
        return settings.get("dbfilename", "dump.rdb")
    folder = settings.get("appenddirname", "appendonlydir")
    return f"{folder}/{settings.get('appendfilename', 'appendonly.aof')}"


def list_written_files(settings: Mapping[str, str]) -> list[str]:
    """Return the files that have the data once the server has stopped; the loaded file first."""
    written = [get_loaded_file(settings)]
    if settings.get("save") != "":  # it then writes a snapshot when it stops
        written.append(get_loaded_file({**settings, "appendonly": "no"}))
    return written
