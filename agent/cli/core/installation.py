"""Plan the steps of `skep install`, so that the user can review them before they run."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from skep.api.data_root import DOCKER_PATHS_VARIABLE

UNIT_PATH = "etc/systemd/system/skep.service"
PACKAGED_UNIT_PATHS = ("lib/systemd/system/skep.service", "usr/lib/systemd/system/skep.service")
CONFIG_PATH = "etc/skep/daemon.json"
DOCKER_CONFIG_PATH = "etc/docker/daemon.json"
SOCKET_PATH = "run/skep.sock"
DOCKER_SOCKET_PATH = "run/docker.sock"
TMPFILES_CONF_PATH = "etc/tmpfiles.d/skep-docker-socket.conf"
DROP_IN_PATH = "etc/systemd/system/skep.service.d/docker-paths.conf"
NEEDRESTART_PATH = "etc/needrestart/conf.d/skep.conf"
DOCKER_CONTAINERS_PATH = "var/lib/docker/containers"
DOCKER_UNITS = ("docker.socket", "docker.service")
# The content of packaging/deb/daemon.json, used to detect whether the user has edited the file.
_PACKAGED_CONFIGURATION = {"log-opts": {"max-size": "100m", "max-file": "3"}}
# The content of packaging/deb/needrestart.conf.
_NEEDRESTART_CONFIGURATION = """\
# Written by Skep. A restart would lock a manager with autolock, so needrestart only lists Skep.
$nrconf{override_rc}{qr(^skep(-backup)?\\.service$)} = 0;
"""
# An environment variable enables docker-paths: older releases ignore it, and daemon.json is intact.
_DROP_IN = f"""\
[Unit]
# A log shipper that starts before the logs are mounted may forget its positions.
Before=alloy.service filebeat.service fluent-bit.service promtail.service vector.service

[Service]
Environment={DOCKER_PATHS_VARIABLE}=1
"""

_SEPARATE_FILES_REASON = "Skep has its own files"
_SEPARATE_BRIDGE_REASON = (
    f"Docker's bridge keeps its name and addresses; set others in /{CONFIG_PATH}"
)
_SKIPPED_KEYS = {
    **dict.fromkeys(("data-root", "exec-root", "pidfile", "containerd"), _SEPARATE_FILES_REASON),
    **dict.fromkeys(("bridge", "bip", "fixed-cidr"), _SEPARATE_BRIDGE_REASON),
    "hosts": f"Skep listens on /{SOCKET_PATH}; add other addresses in /{CONFIG_PATH}",
}


@dataclass(frozen=True, slots=True)
class WriteFile:
    """Write a file."""

    path: str
    content: str


@dataclass(frozen=True, slots=True)
class CreateSymlink:
    """Create a symbolic link, replacing an unused socket."""

    path: str
    target: str


@dataclass(frozen=True, slots=True)
class RemoveFile:
    """Remove a file or link, if it exists."""

    path: str


@dataclass(frozen=True, slots=True)
class Unmount:
    """Detach a mount."""

    path: str


@dataclass(frozen=True, slots=True)
class Systemctl:
    """Call systemctl."""

    arguments: tuple[str, ...]


InstallStep = WriteFile | CreateSymlink | RemoveFile | Unmount | Systemctl


@dataclass(frozen=True, slots=True, kw_only=True)
class InstallState:
    """The state of the system before the installation.

    `is_docker_socket_linked` means that Docker's socket is a symlink to Skep's. `configuration` and
    `docker_configuration` are the parsed daemon.json files, None if missing. `has_mounted_logs`
    means that Skep's JSON logs are mounted over Docker's `containers` directory.
    """

    has_packaged_unit: bool = False
    is_docker_socket_linked: bool = False
    has_drop_in: bool = False
    has_mounted_logs: bool = False
    docker_units: Sequence[str] = ()
    configuration: Mapping[str, Any] | None = None
    docker_configuration: Mapping[str, Any] | None = None


def plan_install(
    state: InstallState, unit_content: str, *, replace_docker: bool
) -> list[InstallStep]:
    """Return the steps to start Skep now and at boot, optionally instead of Docker."""
    steps: list[InstallStep] = []
    start_steps = [Systemctl(("daemon-reload",)), Systemctl(("enable", "--now", "skep.service"))]
    if not state.has_packaged_unit:
        steps.append(WriteFile(UNIT_PATH, unit_content))
        steps.append(WriteFile(NEEDRESTART_PATH, _NEEDRESTART_CONFIGURATION))
    if replace_docker:
        if state.docker_units:
            steps.append(Systemctl(("disable", "--now", *state.docker_units)))
        if state.docker_configuration and not _has_custom_configuration(state):
            merged = _merge_configuration(state.configuration or {}, state.docker_configuration)
            steps.append(WriteFile(CONFIG_PATH, merged))
        steps.append(WriteFile(DROP_IN_PATH, _DROP_IN))
        start_steps.append(Systemctl(("restart", "skep.service")))
        steps.append(
            WriteFile(TMPFILES_CONF_PATH, f"L+ /{DOCKER_SOCKET_PATH} - - - - /{SOCKET_PATH}\n")
        )
        steps.append(CreateSymlink(DOCKER_SOCKET_PATH, f"/{SOCKET_PATH}"))
    return [*steps, *start_steps]


def list_skipped_settings(state: InstallState) -> list[str]:
    """Return a note for each Docker setting that is not copied to Skep's configuration."""
    docker_settings = state.docker_configuration or {}
    if docker_settings and _has_custom_configuration(state):
        return [f"/{DOCKER_CONFIG_PATH} is not taken over: /{CONFIG_PATH} has your settings"]
    return [
        f'"{key}": {json.dumps(value)} is not taken over: {_SKIPPED_KEYS[key]}'
        for key, value in docker_settings.items()
        if key in _SKIPPED_KEYS
    ]


def render_unit(template: str, program: str) -> str:
    """Return the unit with `program` as its binary, quoted as systemd.service(5) requires."""
    quoted = program.replace("%", "%%")
    if not re.fullmatch(r"[\w%/.+@:-]+", quoted):
        quoted = '"' + quoted.replace("\\", "\\\\").replace('"', '\\"') + '"'
    return template.replace("/usr/bin/skep", quoted)


def _has_custom_configuration(state: InstallState) -> bool:
    return state.configuration not in (None, _PACKAGED_CONFIGURATION)


def plan_restore_docker(state: InstallState) -> list[InstallStep]:
    """Return the steps to re-enable Docker; Skep keeps running on its own socket."""
    steps: list[InstallStep] = [RemoveFile(TMPFILES_CONF_PATH)]
    if state.is_docker_socket_linked:
        steps.append(RemoveFile(DOCKER_SOCKET_PATH))
    if state.has_drop_in:
        steps += RemoveFile(DROP_IN_PATH), Systemctl(("daemon-reload",))
    if state.has_mounted_logs:
        steps.append(Unmount(DOCKER_CONTAINERS_PATH))
    if state.docker_units:
        steps.append(Systemctl(("enable", "--now", *state.docker_units)))
    if state.has_drop_in:  # last, so that a failure does not keep Docker down
        steps.append(Systemctl(("try-restart", "skep.service")))
    return steps


def describe_step(step: InstallStep) -> str:
    """Return a line that describes a step."""
    match step:
        case WriteFile():
            return f"write /{step.path}"
        case CreateSymlink():
            return f"link /{step.path} to {step.target}"
        case RemoveFile():
            return f"remove /{step.path}"
        case Unmount():
            return f"unmount /{step.path}"
        case Systemctl():
            return f"systemctl {' '.join(step.arguments)}"


def _merge_configuration(packaged: Mapping[str, Any], docker: Mapping[str, Any]) -> str:
    """Return the content of Skep's daemon.json, with Docker's settings merged in.

    The packaged log rotation options are kept unless Docker's settings choose a log driver.
    """
    settings = {key: value for key, value in docker.items() if key not in _SKIPPED_KEYS}
    merged = settings if "log-driver" in settings else {**packaged, **settings}
    return json.dumps(merged, indent=2) + "\n"
