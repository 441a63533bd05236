"""The checks of `skep upgrade --check`: predict the effects of starting another Skep version.

A schema is the format version of the cluster's replicated state. `MIN_RELEASE_BY_SCHEMA` maps
each schema to the first release that can read it: 1 to 0.1.0, and 2 to 0.2.0.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from msgspec import Struct

from skep.api.formats import MIN_RELEASE_BY_SCHEMA


class StoredFile(Struct, frozen=True):
    """A file in the data root, with its format version and the newest supported version.

    `version` is None if the file cannot be read. `max_supported` refers to the installed release.
    """

    name: str
    version: int | None
    max_supported: int


class ManagerVersion(Struct, frozen=True):
    """A manager's version and Raft status; `version` is "" if the manager did not respond."""

    hostname: str
    version: str
    schema: int
    is_leader: bool
    is_reachable: bool
    is_local: bool


class NodeUpgradeInfo(Struct, frozen=True, kw_only=True):
    """The node to upgrade.

    `installed` is the version that would start. `running` is the version of the running daemon, or
    "" if no daemon responds.
    """

    installed: str
    running: str
    files: Sequence[StoredFile]
    containers: int = 0
    is_live_restore: bool = True


class ClusterUpgradeInfo(Struct, frozen=True):
    """The managers, the schema of their state, and the installed version."""

    managers: Sequence[ManagerVersion]
    schema: int
    installed: str
    installed_schema: int
    is_autolock: bool = False


class UpgradeFinding(Struct, frozen=True):
    """One line of the report; a blocker is a reason not to restart yet.

    `is_downtime` marks a blocker that only causes downtime, which `--allow-downtime` overrides.
    """

    text: str
    is_blocker: bool = False
    is_downtime: bool = False


def check_node(node: NodeUpgradeInfo) -> Iterator[UpgradeFinding]:
    """Yield the effects on this node's files and containers."""
    daemon_status = f"{node.running} is running" if node.running else "no daemon answers"
    yield UpgradeFinding(f"Skep {node.installed} will start; {daemon_status}.")
    for file in node.files:
        yield _check_file(file)
    if node.containers:
        yield _check_containers(node)


def _check_file(file: StoredFile) -> UpgradeFinding:
    if file.version is None:
        return UpgradeFinding(f"{file.name} cannot be read now.", is_blocker=True)
    if file.version > file.max_supported:
        return UpgradeFinding(
            f"{file.name} has version {file.version}; the installed Skep reads up to "
            f"{file.max_supported}, and will not start: install a newer one.",
            is_blocker=True,
        )
    if file.version < file.max_supported:
        return UpgradeFinding(
            f"{file.name} is converted from version {file.version} to {file.max_supported}: "
            "an older Skep cannot open it afterwards."
        )
    return UpgradeFinding(f"{file.name} does not change (version {file.version}).")


def _check_containers(node: NodeUpgradeInfo) -> UpgradeFinding:
    subject = f"{node.containers} running container{'' if node.containers == 1 else 's'}"
    if node.is_live_restore:
        return UpgradeFinding(f"{subject} will continue while the daemon restarts.")
    return UpgradeFinding(
        f"{subject} will stop: live-restore is off.", is_blocker=True, is_downtime=True
    )


def check_tls(
    running_version: str, *, had_tls: bool, is_verified_by_default: bool
) -> Iterator[UpgradeFinding]:
    """Yield the changes in TLS behaviour for TCP clients when upgrading from release 0.1.0."""
    if running_version != MIN_RELEASE_BY_SCHEMA[1]:
        return
    if is_verified_by_default:
        yield UpgradeFinding(
            'With "tls" and a CA file, clients will need a certificate: set "tlsverify" '
            "to true to confirm this, or to false to accept all clients as before.",
            is_blocker=True,
        )
    elif not had_tls:
        yield UpgradeFinding(
            '"tlsverify": false will switch TLS on: remove it to keep plain TCP, or set "tls".',
            is_blocker=True,
        )


def check_unavailable_manager(*, is_locked: bool, is_downgrade: bool) -> UpgradeFinding:
    """Return the finding for a manager that is locked or down, so the cluster cannot be checked."""
    reason = "is locked (docker swarm unlock)" if is_locked else "does not serve (docker info)"
    if is_downgrade:
        return UpgradeFinding(
            f"This manager {reason}, so it is unknown whether the older version can read the "
            "cluster's state.",
            is_blocker=True,
        )
    return UpgradeFinding(f"This manager {reason}, so the cluster was not checked.")


def max_schema_of_release(version: str) -> int:
    """Return the newest cluster schema that a release supports; 1 for an unknown release."""
    return next((schema for schema, first in MIN_RELEASE_BY_SCHEMA.items() if first == version), 1)


def check_cluster(cluster: ClusterUpgradeInfo) -> Iterator[UpgradeFinding]:
    """Yield the effects of restarting this manager on the quorum and on the cluster's schema."""
    local = next((manager for manager in cluster.managers if manager.is_local), None)
    others = [manager for manager in cluster.managers if not manager.is_local]
    if local is not None and others:
        yield _check_quorum(others)
    yield _check_schema(cluster, others)
    if cluster.is_autolock:
        yield UpgradeFinding(
            "This manager will be locked after the restart: run `docker swarm unlock` with the "
            "key that `docker swarm unlock-key` shows now, before you restart the next one."
        )
    outdated = [manager for manager in others if manager.version != cluster.installed]
    if local is not None and local.is_leader and outdated:
        yield UpgradeFinding(
            f"This manager leads: upgrade {_format_managers(outdated)} first, and this one last."
        )


def _check_quorum(others: Sequence[ManagerVersion]) -> UpgradeFinding:
    """Check that the other managers keep a quorum while this one restarts."""
    unreachable = [manager for manager in others if not manager.is_reachable]
    if len(others) - len(unreachable) > (len(others) + 1) // 2:
        return UpgradeFinding("The other managers have a quorum while this one restarts.")
    if unreachable:
        return UpgradeFinding(
            f"The other managers have no quorum without this one: "
            f"bring {_format_managers(unreachable)} back.",
            is_blocker=True,
            is_downtime=True,
        )
    return UpgradeFinding(
        "With two managers, neither has a quorum alone: the cluster accepts no changes while "
        "this one restarts. Services continue."
    )


def _check_schema(cluster: ClusterUpgradeInfo, others: Sequence[ManagerVersion]) -> UpgradeFinding:
    schema, max_schema = cluster.schema, cluster.installed_schema
    if schema > max_schema:
        return UpgradeFinding(
            f"The cluster's state has schema {schema}; the installed Skep reads up to "
            f"{max_schema}, and its manager will not start: install a newer one.",
            is_blocker=True,
        )
    if schema == max_schema:
        return UpgradeFinding(
            f"The cluster's state stays at schema {schema}: "
            f"managers need {_describe_release(schema)}."
        )
    next_schema = min([max_schema, *(manager.schema for manager in others)])
    if next_schema > schema:
        return UpgradeFinding(
            f"With this restart the cluster's state goes from schema {schema} to {next_schema}. "
            f"There is no way back: managers then need {_describe_release(next_schema)}."
        )
    outdated = [manager for manager in others if manager.schema <= schema]
    return UpgradeFinding(
        f"The cluster's state stays at schema {schema} until {_format_managers(outdated)} can "
        "read a newer one. Until then, this manager can return to its old version."
    )


def _describe_release(schema: int) -> str:
    return f"Skep {MIN_RELEASE_BY_SCHEMA.get(schema, 'of this version')} or newer"


def _format_managers(managers: Iterable[ManagerVersion]) -> str:
    return ", ".join(
        f"{manager.hostname} ({manager.version or 'no answer'})" for manager in managers
    )
