"""Decide from a node's survey where to reach it, whether it can be upgraded, and how."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from skep.api.behavior_changes.report import AFFECTED, SEE_NOTES
from skep.api.types.nodes import Node
from skep.client.machines.core.destination import Destination, parse_destination
from skep.client.machines.core.package import SYSTEMS, Build, Platform, parse_version
from skep.client.machines.upgrade.core.order import Daemon

_DEFAULT_FLAGS: Final = (
    (),
    ("--host", "unix:///run/skep.sock"),
    ("--host=unix:///run/skep.sock",),
    ("-H", "unix:///run/skep.sock"),
)
_BLOCKER: Final = "WAIT: "
# The lines of `skep upgrade --check` that say only that all is well, or that advise a step which
# the upgrade takes itself.
_ROUTINE_LINES: Final = (
    " will start; ",
    " does not change (version ",
    " will continue while the daemon restarts",
    "The daemon will start with",
    "A worker can be upgraded",
    "The other managers have",
    "With two managers,",
    "This manager leads:",
    "This manager will be locked",
    "The cluster's state stays at schema",
    "Run this on a manager",
    SEE_NOTES,
    "Restart the daemon to run",
    "Fix this before you restart",
)


class Survey(Struct, frozen=True, kw_only=True):
    """The state of a node's machine.

    daemon:        None if it does not answer.
    command_line:  that of the daemon.
    is_service:    the daemon is the main process of skep.service.
    has_package:   dpkg has Skep's package, and its service has taken over.
    extras:        the packages that a new node would get besides Skep's, and that it lacks.
    """

    platform: Platform
    daemon: Daemon | None
    command_line: Sequence[str] = ()
    has_systemd: bool = True
    is_service: bool = True
    has_package: bool = True
    is_held: bool = False
    extras: Sequence[str] = ()

    @property
    def is_from_clone(self) -> bool:
        """Whether the daemon runs from a clone, as `make up` starts it."""
        return any(word.endswith(".venv/bin/skep") for word in self.command_line[:3])

    def runs(self, target: Build) -> bool:
        """Return whether the daemon is of this build."""
        return self.daemon is not None and self.daemon.build.matches(target)


def choose_destination(
    node: Node, labelled: Destination | None, user: str, context: Destination | None
) -> Destination | None:
    """Return a node's destination: from its label, the context's own, or its address.

    user:  the value of --ssh-user, which replaces the user of the first two.
    """
    known = labelled or context
    if known is not None:
        return replace(known, user=user or known.user)
    address = node.Status.Addr
    if node.ManagerStatus is not None and address in ("", "0.0.0.0", "127.0.0.1"):  # noqa: S104 - no bind
        address = node.ManagerStatus.Addr.rpartition(":")[0]
    return parse_destination(f"{user}@{address}") if user and address else None


def find_downgrade(version: str, target: str) -> str | None:
    """Return the refusal for a node that is newer than the target."""
    if parse_version(version) <= parse_version(target):
        return None
    return (
        f"it runs Skep {version}, which is newer than {target}, and this command does not "
        "downgrade: use a newer `skep`, or name a newer package with --package"
    )


def find_install_obstacle(survey: Survey) -> str | None:
    """Return why the package cannot replace a node's daemon without harm."""
    if survey.platform.system not in SYSTEMS or not survey.has_systemd:
        return (
            f"Skep's package is for Debian 12, 13 and Ubuntu 24.04 with systemd, and it has "
            f"{survey.platform.system}{'' if survey.has_systemd else ' without systemd'}: "
            "upgrade it by hand"
        )
    if survey.is_held:
        return "its package is held: run `apt-mark unhold skep` there"
    if survey.daemon is None:
        return None
    if survey.daemon.stops_containers:
        return (
            'a restart would stop its containers: set "live-restore": true in its daemon.json, '
            "and run `systemctl reload skep` there"
        )
    return _find_start_obstacle(survey)


def _find_start_obstacle(survey: Survey) -> str | None:
    words = list(survey.command_line)
    is_packaged = any(word.startswith("/usr/lib/skep/") for word in words[:1])
    if survey.has_package and is_packaged and survey.is_service:
        return None
    if survey.has_package or not survey.is_from_clone or "daemon" not in words:
        return (
            "its daemon was started neither by the package's service nor by `make up`, but as "
            f"`{' '.join(words) or 'an unknown process'}`: upgrade it by hand"
        )
    flags = words[words.index("daemon") + 1 :]
    if tuple(flags) not in _DEFAULT_FLAGS:
        return (
            f"the package's service would start without its daemon's flags `{' '.join(flags)}`: "
            "move them to /etc/skep/daemon.json and restart it, or upgrade it by hand"
        )
    return None


def list_blockers(report: str) -> list[str]:
    """Return the obstacles in the output of `skep upgrade --check`."""
    lines = report.splitlines()
    return [line.removeprefix(_BLOCKER) for line in lines if line.startswith(_BLOCKER)]


def merge_reports(reports: Mapping[str, str]) -> Iterator[str]:
    """Yield each noteworthy line of the nodes' checks once, with its nodes unless all have it."""
    names_by_line: dict[str, list[str]] = {}
    for name, report in reports.items():
        for line in dict.fromkeys(_list_noteworthy_lines(report.splitlines())):
            names_by_line.setdefault(line, []).append(name)
    for line, names in names_by_line.items():
        yield line if len(names) == len(reports) else f"{line} [{', '.join(names)}]"
    if any("\n- " in report or SEE_NOTES in report for report in reports.values()):
        yield SEE_NOTES


def _list_noteworthy_lines(lines: Iterable[str]) -> Iterator[str]:
    """Yield the lines that are not routine. Checks up to 0.5.0 also list harmless changes."""
    heading = ""
    for line in lines:
        if line.endswith(":"):
            heading = line
        elif line.startswith("- "):
            yield from (heading, line) if AFFECTED in line else ()
        elif line.strip() and not any(part in line for part in _ROUTINE_LINES):
            yield line
