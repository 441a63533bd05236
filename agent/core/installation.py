"""The steps of `skep install`, which users can see before they are carried out."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

UNIT = "etc/systemd/system/skep.service"
PACKAGED_UNITS = ("lib/systemd/system/skep.service", "usr/lib/systemd/system/skep.service")
CONFIGURATION = "etc/skep/daemon.json"
DOCKERS_CONFIGURATION = "etc/docker/daemon.json"
SOCKET = "run/skep.sock"
DOCKERS_SOCKET = "run/docker.sock"
LINK_AT_BOOT = "etc/tmpfiles.d/skep-docker-socket.conf"
DOCKERS_UNITS = ("docker.socket", "docker.service")
# packaging/deb/daemon.json: no choice of the user's.
_PACKAGED_CONFIGURATION = {"log-opts": {"max-size": "100m", "max-file": "3"}}

_OWN_FILES = "Skep has its own files"
_OWN_BRIDGE = f"Docker's bridge keeps its name and addresses; set others in /{CONFIGURATION}"
_LEFT_TO_DOCKER = {
    **dict.fromkeys(("data-root", "exec-root", "pidfile", "containerd"), _OWN_FILES),
    **dict.fromkeys(("bridge", "bip", "fixed-cidr"), _OWN_BRIDGE),
    "hosts": f"Skep listens on /{SOCKET}; add other addresses in /{CONFIGURATION}",
}


@dataclass(frozen=True, slots=True)
class Write:
    """Write a file."""

    path: str
    content: str


@dataclass(frozen=True, slots=True)
class Link:
    """Create a symbolic link, replacing an unused socket."""

    path: str
    target: str


@dataclass(frozen=True, slots=True)
class Remove:
    """Remove a file or link, if it exists."""

    path: str


@dataclass(frozen=True, slots=True)
class Control:
    """Call systemctl."""

    words: tuple[str, ...]


Step = Write | Link | Remove | Control


@dataclass(frozen=True, slots=True, kw_only=True)
class Found:
    """The present state: the package's unit, Docker's units, configurations (None: no file).

    `has_taken_socket`: Docker's socket is a link to Skep's.
    """

    has_packaged_unit: bool = False
    has_taken_socket: bool = False
    dockers_units: Sequence[str] = ()
    configuration: Mapping[str, Any] | None = None
    dockers_configuration: Mapping[str, Any] | None = None


def install_steps(found: Found, unit: str, *, replace_docker: bool) -> list[Step]:
    """Return the steps to start Skep now and at boot; with `replace_docker`, in Docker's place."""
    steps: list[Step] = []
    start = [Control(("daemon-reload",)), Control(("enable", "--now", "skep.service"))]
    if not found.has_packaged_unit:
        steps.append(Write(UNIT, unit))
    if replace_docker:
        if found.dockers_units:
            steps.append(Control(("disable", "--now", *found.dockers_units)))
        if found.dockers_configuration and not _has_own_configuration(found):
            merged = _merged(found.configuration or {}, found.dockers_configuration)
            steps.append(Write(CONFIGURATION, merged))
            start.append(Control(("restart", "skep.service")))
        steps.append(Write(LINK_AT_BOOT, f"L+ /{DOCKERS_SOCKET} - - - - /{SOCKET}\n"))
        steps.append(Link(DOCKERS_SOCKET, f"/{SOCKET}"))
    return [*steps, *start]


def configuration_notes(found: Found) -> list[str]:
    """Return a line for each of Docker's settings that Skep does not take over."""
    dockers = found.dockers_configuration or {}
    if dockers and _has_own_configuration(found):
        return [f"/{DOCKERS_CONFIGURATION} is not taken over: /{CONFIGURATION} has your settings"]
    return [
        f'"{key}": {json.dumps(value)} is not taken over: {_LEFT_TO_DOCKER[key]}'
        for key, value in dockers.items()
        if key in _LEFT_TO_DOCKER
    ]


def unit_for(template: str, program: str) -> str:
    """Return the packaged unit with another program, quoted as systemd.service(5) requires."""
    word = program.replace("%", "%%")
    if not re.fullmatch(r"[\w%/.+@:-]+", word):
        word = '"' + word.replace("\\", "\\\\").replace('"', '\\"') + '"'
    return template.replace("/usr/bin/skep", word)


def _has_own_configuration(found: Found) -> bool:
    return found.configuration not in (None, _PACKAGED_CONFIGURATION)


def restore_steps(found: Found) -> list[Step]:
    """Return the steps to give Docker its place back; Skep stays, with its own socket."""
    steps: list[Step] = [Remove(LINK_AT_BOOT)]
    if found.has_taken_socket:
        steps.append(Remove(DOCKERS_SOCKET))
    if found.dockers_units:
        steps.append(Control(("enable", "--now", *found.dockers_units)))
    return steps


def describe(step: Step) -> str:
    """Return a line that describes a step."""
    match step:
        case Write():
            return f"write /{step.path}"
        case Link():
            return f"link /{step.path} to {step.target}"
        case Remove():
            return f"remove /{step.path}"
        case Control():
            return f"systemctl {' '.join(step.words)}"


def _merged(packaged: Mapping[str, Any], dockers: Mapping[str, Any]) -> str:
    """Return Docker's settings; the package's log rotation stays unless they choose a driver."""
    kept = {key: value for key, value in dockers.items() if key not in _LEFT_TO_DOCKER}
    return json.dumps(kept if "log-driver" in kept else {**packaged, **kept}, indent=2) + "\n"
