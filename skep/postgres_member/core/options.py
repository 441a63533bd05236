"""Reads the arguments of `postgres`, and rejects the settings that a group cannot have."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final


class Refusal(Exception):
    """The member cannot run with this configuration or data."""


_VALUE_FLAGS: Final = {
    "B": "shared_buffers",
    "D": "data_directory",
    "N": "max_connections",
    "S": "work_mem",
    "h": "listen_addresses",
    "k": "unix_socket_directories",
    "p": "port",
}
_SWITCHES: Final = {"-F": ("fsync", "off"), "-i": ("listen_addresses", "*"), "-l": ("ssl", "on")}
_ON: Final = ("on", "true", "yes", "1", "t", "y")

SAFE_VALUES: Final = {
    "fsync": _ON,
    "full_page_writes": _ON,
    "synchronous_commit": (*_ON, "remote_apply"),
    "synchronous_standby_names": ("",),
}
"""With any other value, a failover or a power cut can lose a commit."""

_NEEDED_VALUES: Final = {
    "hot_standby": _ON,
    "listen_addresses": ("*", "0.0.0.0"),  # noqa: S104 - the other members must connect
    "wal_level": ("replica", "logical", "hot_standby", "archive"),
}
# Patroni would replace a smaller value by its default.
_MINIMUMS: Final = {
    "max_connections": 25,
    "max_locks_per_transaction": 32,
    "max_replication_slots": 4,
    "max_slot_wal_keep_size": 0,
    "max_wal_senders": 5,
    "max_worker_processes": 2,
}
CHECKED_SETTINGS: Final = (*SAFE_VALUES, *_NEEDED_VALUES, *_MINIMUMS)


def parse_options(arguments: Sequence[str]) -> dict[str, str]:
    """Return the settings in a command such as `postgres -c work_mem=8MB`."""
    words = list(arguments)
    if words and words[0].rpartition("/")[2] == "postgres":
        del words[0]
    settings = {}
    while words:
        word = words.pop(0)
        if word in _SWITCHES:
            name, value = _SWITCHES[word]
        elif word[:1] == "-" and word[1:2] in ("c", "-", *_VALUE_FLAGS) and (word[2:] or words):
            value = word[2:] or words.pop(0)
            if not (name := _VALUE_FLAGS.get(word[1], "")):
                name, equals, value = value.partition("=")
                if not equals:
                    raise Refusal(f"the option {name} has no value: write `-c NAME=VALUE`")
        else:
            raise Refusal(f"a member cannot take the argument {word}: write `-c NAME=VALUE`")
        settings[name.strip().lower().replace("-", "_")] = value
    return settings


def is_safe(name: str, value: str) -> bool:
    """Return whether a setting keeps every acknowledged commit."""
    return name not in SAFE_VALUES or value.lower() in SAFE_VALUES[name]


def check_settings(settings: Mapping[str, str]) -> None:
    """Reject settings that can lose a commit, or that prevent replication."""
    for name, value in settings.items():
        if not is_safe(name, value):
            raise Refusal(f"{name}={value} can lose a commit in a failover: remove this setting")
        if name in _NEEDED_VALUES and value.lower() not in _NEEDED_VALUES[name]:
            needed = _NEEDED_VALUES[name][0]
            raise Refusal(f"{name}={value} prevents replication: set it to {needed}")
        if (
            name in _MINIMUMS
            and value.removeprefix("-").isdecimal()
            and int(value) < _MINIMUMS[name]
        ):
            raise Refusal(
                f"{name}={value} is too small for a group: the minimum is {_MINIMUMS[name]}"
            )
