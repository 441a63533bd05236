"""Legacy `--link` on the default bridge: parse links, and build their environment variables.

The parent of a link is the container that declares it. A link's name has the form `parent/alias`,
such as `web/db`.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from skep.api.types.containers import HostConfig

_DEFAULT_BRIDGE_MODES = frozenset({"", "default", "bridge"})
_EXCLUDED_VARIABLES = ("HOME=", "PATH=")


def parse_link(text: str) -> tuple[str, str]:
    """Parse "db:sql", "db" or the inspect format "/db:/web/sql" into (target container, alias)."""
    target, _, alias = text.partition(":")
    target = target.removeprefix("/")
    return target, alias.rpartition("/")[2] or target


def parse_links(host_config: HostConfig) -> list[tuple[str, str]]:
    """Parse the links into (target container, alias); only the default bridge supports links."""
    if host_config.NetworkMode not in _DEFAULT_BRIDGE_MODES:
        return []
    return [parse_link(text) for text in host_config.Links or []]


def split_link_name(ref: str) -> tuple[str, str]:
    """Split a link name such as "/web/db" into (parent, alias); return ("", "") for other names."""
    parent, _, alias = ref.removeprefix("/").rpartition("/")
    return (parent, alias) if parent else ("", "")


def without_link(host_config: HostConfig, alias: str) -> list[str]:
    """Return `HostConfig.Links` without the link that has this alias."""
    return [text for text in host_config.Links or [] if parse_link(text)[1] != alias]


def with_renamed_target(host_config: HostConfig, old: str, new: str) -> list[str]:
    """Return `HostConfig.Links` with the target container `old` renamed to `new`."""
    links = [(text, *parse_link(text)) for text in host_config.Links or []]
    return [f"{new}:{alias}" if target == old else text for text, target, alias in links]


def build_link_environment(
    parent: str, alias: str, address: str, ports: Iterable[str], variables: Sequence[str]
) -> list[str]:
    """Return the environment variables that describe a linked container.

    `ports` have the form "80/tcp"; `variables` is the linked container's environment.
    """
    prefix = alias.upper().replace("-", "_").replace(".", "_")
    environment = [f"{prefix}_NAME=/{parent}/{alias}"]
    sorted_ports = sorted(
        (int(number), protocol or "tcp")
        for number, _, protocol in (text.partition("/") for text in ports)
        if number.isdigit()
    )
    for position, (number, protocol) in enumerate(sorted_ports):
        url = f"{protocol}://{address}:{number}"
        if not position:
            environment.append(f"{prefix}_PORT={url}")
        name = f"{prefix}_PORT_{number}_{protocol.upper()}"
        environment += [
            f"{name}={url}",
            f"{name}_ADDR={address}",
            f"{name}_PORT={number}",
            f"{name}_PROTO={protocol}",
        ]
    environment += [
        f"{prefix}_ENV_{text}" for text in variables if not text.startswith(_EXCLUDED_VARIABLES)
    ]
    return environment
