"""Apply instructions to an image's configuration. Their arguments must already be expanded.

Source:  the Dockerfile reference.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable, Mapping, Sequence

from msgspec.structs import replace

from skep.api.errors import InvalidArgument
from skep.api.signals import parse_signal
from skep.api.types.containers import ContainerConfig

_DEFAULT_SHELL = ["/bin/sh", "-c"]
_MAX_PORTS = 2 * 65535
_PORT = re.compile(r"(?:.*:)?([0-9]{1,5})(?:-([0-9]{1,5}))?(?:/(tcp|udp|sctp)?)?", re.IGNORECASE)


def get_variables(config: ContainerConfig) -> dict[str, str]:
    """Return the configuration's environment variables as a dictionary."""
    return dict(entry.partition("=")[::2] for entry in config.Env or [])


def with_variables(config: ContainerConfig, pairs: Mapping[str, str]) -> ContainerConfig:
    """Return the configuration with variables added, or replaced in place."""
    environment = list(config.Env or [])
    positions: dict[str, int] = {}
    for position, entry in enumerate(environment):
        positions.setdefault(entry.partition("=")[0], position)
    for name, value in pairs.items():
        position = positions.setdefault(name, len(environment))
        environment[position : position + 1] = [f"{name}={value}"]
    return replace(config, Env=environment)


def with_labels(config: ContainerConfig, pairs: Mapping[str, str]) -> ContainerConfig:
    """Return the configuration with labels added or replaced."""
    return replace(config, Labels={**(config.Labels or {}), **pairs})


def with_ports(config: ContainerConfig, ports: Iterable[str]) -> ContainerConfig:
    """Return the configuration with exposed ports added, each in the form `8000/tcp`."""
    return replace(
        config, ExposedPorts={**(config.ExposedPorts or {}), **{port: {} for port in ports}}
    )


def parse_ports(words: Iterable[str]) -> list[str]:
    """Parse the arguments of EXPOSE into ports such as `8000/tcp`, ignoring any host part.

    Errors:  InvalidArgument.
    """
    ports: list[str] = []
    for word in words:
        match = _PORT.fullmatch(word)
        first = int(match[1]) if match else 0
        last = int(match[2] or first) if match else 0
        if match is None or not 0 < first <= last <= 65535:
            raise InvalidArgument(f"invalid containerPort: {word[:64]}")
        if len(ports) + last - first >= _MAX_PORTS:
            raise InvalidArgument(f"EXPOSE specifies more than {_MAX_PORTS} ports")
        protocol = (match[3] or "tcp").lower()
        ports += [f"{port}/{protocol}" for port in range(first, last + 1)]
    return ports


def with_volumes(config: ContainerConfig, paths: Sequence[str]) -> ContainerConfig:
    """Return the configuration with volumes added. Errors: InvalidArgument."""
    if not all(path.strip() for path in paths):
        raise InvalidArgument("VOLUME specified can not be an empty string")
    return replace(config, Volumes={**(config.Volumes or {}), **{path: {} for path in paths}})


def with_workdir(config: ContainerConfig, path: str) -> ContainerConfig:
    """Return the configuration with a new WORKDIR, resolved relative to the previous WORKDIR."""
    if not path.startswith("/"):
        path = posixpath.normpath(posixpath.join("/", config.WorkingDir, path))
    return replace(config, WorkingDir=path)


def with_stop_signal(config: ContainerConfig, signal: str) -> ContainerConfig:
    """Return the configuration with a stop signal. Errors: InvalidArgument."""
    parse_signal(signal)
    return replace(config, StopSignal=signal)


def with_trigger(config: ContainerConfig, trigger: str) -> ContainerConfig:
    """Return the configuration with an ONBUILD trigger appended."""
    return replace(config, OnBuild=[*(config.OnBuild or []), trigger])


def build_shell_command(config: ContainerConfig, text: str) -> list[str]:
    """Return the argv that runs a script in the image's shell."""
    return [*(config.Shell or _DEFAULT_SHELL), text]
