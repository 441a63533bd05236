"""Predict the effects of starting another version of Skep on a node and its cluster."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from msgspec import Struct

from api.formats import FIRST_READERS
from api.types.services import Service


class File(Struct, frozen=True):
    """A stored file: its version, and the newest version that the installed release reads.

    `written` is None if the file cannot be read now.
    """

    name: str
    written: int | None
    readable: int


class Manager(Struct, frozen=True):
    """A manager as the cluster sees it; `version` is "" without an answer."""

    hostname: str
    version: str
    schema: int
    is_leader: bool
    is_reachable: bool
    is_here: bool


class Node(Struct, frozen=True, kw_only=True):
    """The node; `running` is its daemon's version, "" without an answer.

    `installed` is the version that would start.
    """

    installed: str
    running: str
    files: Sequence[File]
    containers: int = 0
    is_live_restore: bool = True


class Cluster(Struct, frozen=True):
    """The managers, the schema of their state, and the installed version."""

    managers: Sequence[Manager]
    schema: int
    installed: str
    installed_schema: int
    is_autolock: bool = False


class Finding(Struct, frozen=True):
    """One statement; an obstacle is a reason to wait.

    is_downtime: the obstacle lasts only as long as the restart.
    """

    text: str
    is_obstacle: bool = False
    is_downtime: bool = False


def check_node(node: Node) -> Iterator[Finding]:
    """Yield the effects on this node's files and containers."""
    running = f"{node.running} is running" if node.running else "no daemon answers"
    yield Finding(f"Skep {node.installed} will start; {running}.")
    for file in node.files:
        yield _file(file)
    if node.containers:
        yield _containers(node)


def _file(file: File) -> Finding:
    if file.written is None:
        return Finding(f"{file.name} cannot be read now.", is_obstacle=True)
    if file.written > file.readable:
        return Finding(
            f"{file.name} has version {file.written}; the installed Skep reads up to "
            f"{file.readable}, and will not start: install a newer one.",
            is_obstacle=True,
        )
    if file.written < file.readable:
        return Finding(
            f"{file.name} is converted from version {file.written} to {file.readable}: an older "
            "Skep cannot open it afterwards."
        )
    return Finding(f"{file.name} does not change (version {file.written}).")


def _containers(node: Node) -> Finding:
    count = f"{node.containers} running container{'' if node.containers == 1 else 's'}"
    if node.is_live_restore:
        return Finding(f"{count} will continue while the daemon restarts.")
    return Finding(f"{count} will stop: live-restore is off.", is_obstacle=True, is_downtime=True)


def check_tls(running: str, *, had_tls: bool, is_verified_by_default: bool) -> Iterator[Finding]:
    """Yield the changes for clients of a TCP port with TLS, after release 0.1.0."""
    if running != FIRST_READERS[1]:
        return
    if is_verified_by_default:
        yield Finding(
            'With "tls" and an authority\'s file, clients will need a certificate: set "tlsverify" '
            "to true to confirm this, or to false to accept all clients as before.",
            is_obstacle=True,
        )
    elif not had_tls:
        yield Finding(
            '"tlsverify": false will switch TLS on: remove it to keep plain TCP, or set "tls".',
            is_obstacle=True,
        )


def check_file_modes(running: str, services: Iterable[Service]) -> Iterator[Finding]:
    """Name the services with a secret or config of mode 0, which meant 0444 before 0.3.0."""
    if running not in (FIRST_READERS[1], FIRST_READERS[2]):
        return
    names = [service.Spec.Name for service in services if _has_file_of_mode_zero(service)]
    if names:
        yield Finding(
            f"New tasks of {', '.join(sorted(names))} will get a secret or config with mode 0, as "
            "with Docker, instead of 0444. Set the mode now if they do not run as root."
        )


def _has_file_of_mode_zero(service: Service) -> bool:
    spec = service.Spec.TaskTemplate.ContainerSpec
    if spec is None:
        return False
    files = [*(each.File for each in spec.Secrets), *(each.File for each in spec.Configs)]
    return any(file is not None and file.Mode == 0 for file in files)


def check_closed_manager(*, is_locked: bool, is_older: bool) -> Finding:
    """Return the finding for a manager that cannot show the cluster's state."""
    reason = "is locked (docker swarm unlock)" if is_locked else "does not serve (docker info)"
    if is_older:
        return Finding(
            f"This manager {reason}, so it is unknown whether the older version can read the "
            "cluster's state.",
            is_obstacle=True,
        )
    return Finding(f"This manager {reason}, so the cluster was not checked.")


def schema_read_by(version: str) -> int:
    """Return the newest schema that a release reads; the first one for an unknown release."""
    return next((schema for schema, first in FIRST_READERS.items() if first == version), 1)


def check_cluster(cluster: Cluster) -> Iterator[Finding]:
    """Yield whether the cluster can spare this manager, and the effects on the cluster's state."""
    here = next((each for each in cluster.managers if each.is_here), None)
    others = [each for each in cluster.managers if not each.is_here]
    if here is not None and others:
        yield _quorum(others)
    yield _schema(cluster, others)
    if cluster.is_autolock:
        yield Finding(
            "This manager will be locked after the restart: run `docker swarm unlock` with the "
            "key that `docker swarm unlock-key` shows now, before you restart the next one."
        )
    behind = [each for each in others if each.version != cluster.installed]
    if here is not None and here.is_leader and behind:
        yield Finding(f"This manager leads: upgrade {_names(behind)} first, and this one last.")


def _quorum(others: Sequence[Manager]) -> Finding:
    """Return what the other managers can do while this one restarts."""
    silent = [each for each in others if not each.is_reachable]
    if len(others) - len(silent) > (len(others) + 1) // 2:
        return Finding("The other managers have a quorum while this one restarts.")
    if silent:
        return Finding(
            f"The other managers have no quorum without this one: bring {_names(silent)} back.",
            is_obstacle=True,
            is_downtime=True,
        )
    return Finding(
        "Of two managers none has a quorum alone: the cluster accepts no changes while this "
        "one restarts. Services continue."
    )


def _schema(cluster: Cluster, others: Sequence[Manager]) -> Finding:
    written, installed = cluster.schema, cluster.installed_schema
    if written > installed:
        return Finding(
            f"The cluster's state has schema {written}; the installed Skep reads up to "
            f"{installed}, and its manager will not start: install a newer one.",
            is_obstacle=True,
        )
    if written == installed:
        return Finding(
            f"The cluster's state stays at schema {written}: managers need {_release(written)}."
        )
    readable = min([installed, *(each.schema for each in others)])
    if readable > written:
        return Finding(
            f"With this restart the cluster's state goes from schema {written} to {readable}. "
            f"There is no way back: managers then need {_release(readable)}."
        )
    behind = [each for each in others if each.schema <= written]
    return Finding(
        f"The cluster's state stays at schema {written} until {_names(behind)} can read a newer "
        "one. Until then, this manager can return to its old version."
    )


def _release(schema: int) -> str:
    return f"Skep {FIRST_READERS.get(schema, 'of this version')} or newer"


def _names(managers: Iterable[Manager]) -> str:
    return ", ".join(f"{each.hostname} ({each.version or 'no answer'})" for each in managers)
