"""The steps of an upgrade on one node's machine."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from skep.api.errors import Conflict, SkepError
from skep.api.types.services import Service
from skep.api.types.swarm import SwarmInfo
from skep.api.types.tasks import Task, TaskState
from skep.api.versions import SKEP_COMPONENT
from skep.client.connection.api_client import ErrorResponse, api_path
from skep.client.machines.apt import install_from_distribution, run_detached
from skep.client.machines.core.destination import NO_DOCKER_HINT
from skep.client.machines.core.facts import list_missing_wireguard_packages
from skep.client.machines.core.package import Build
from skep.client.machines.core.record import Record
from skep.client.machines.facts import read_facts
from skep.client.machines.machine import Machine, ScriptResult
from skep.client.machines.packages.files import Package
from skep.client.machines.packages.finder import get_platform
from skep.client.machines.packages.install import (
    CACHE_DIR,
    RESERVATION_FILE,
    read_installation,
    stage_package,
)
from skep.client.machines.record import update_record
from skep.client.machines.upgrade.core.cluster import ALIASES_FILE
from skep.client.machines.upgrade.core.order import Container, Daemon
from skep.client.machines.upgrade.core.survey import Survey
from skep.client.waiting import is_transient

_CONTAINERS_FILE: Final = "/run/skep-upgrade-containers.json"
_TASK_LABEL: Final = "com.docker.swarm.task.id"
_REQUEST_TIMEOUT_S: Final = 20.0
_CHECK_TIMEOUT_S: Final = 900.0

# With userns-remap, the lock file is in the parent of the data root.
_DESCRIBE_DAEMON: Final = r"""
pid=$(cat "$1/daemon.lock" 2>/dev/null || cat "$1/../daemon.lock" 2>/dev/null) || true
[ "$pid" != "$(systemctl show --value -p MainPID skep.service 2>/dev/null)" ] || printf 'service '
[ ! -e /usr/lib/skep/take-over-pending ] || printf 'pending '
echo
[ -z "$pid" ] || cat "/proc/$pid/cmdline" || true
"""
# The quorum and live-restore are checked beforehand, with the knowledge of the whole upgrade.
_CHECK: Final = f"""
root=$(mktemp -d {CACHE_DIR}/check.XXXXXX)
trap 'rm -rf "$root"' EXIT
trap 'exit 1' HUP PIPE TERM
dpkg-deb --extract "$1" "$root"
python=$root/usr/lib/skep/bin/python3
if [ ! -x "$python" ]; then
    echo "WAIT: The check needs $(readlink "$python"): install it with apt."
    exit 1
fi
"$python" -I "$root/usr/lib/skep/bin/skep" upgrade --check --allow-downtime \\
    --host unix:///run/skep.sock
"""
_DOWNLOAD: Final = """
wait_for_lock apt-get update -q || true
# The installation repairs an interrupted dpkg, which apt would complain about here.
[ -n "$(ls /var/lib/dpkg/updates)$(dpkg --audit 2>&1)" ] || apt_install --download-only "$1"
"""
_START: Final = "systemctl reset-failed skep.service skep.socket || true; systemctl start skep"
_READ_LOG: Final = "journalctl -q --no-pager -o cat -n 10 -u skep.service"


class _Info(Struct, frozen=True):
    DockerRootDir: str = ""
    ContainersRunning: int = 0
    LiveRestoreEnabled: bool = True
    Swarm: SwarmInfo = SwarmInfo()


def fetch_daemon(machine: Machine) -> Daemon:
    """Return the daemon's own report. Errors: Unavailable."""
    version = machine.api.get("/version", dict[str, Any], timeout_s=_REQUEST_TIMEOUT_S)
    info = machine.api.get("/info", _Info, timeout_s=_REQUEST_TIMEOUT_S)
    # Releases up to 0.2.0 have no such component, and report their own version as the server's.
    versions = {part["Name"]: part["Version"] for part in version.get("Components") or ()}
    return Daemon(
        Build(versions.get(SKEP_COMPONENT, version["Version"]), version.get("GitCommit", "")),
        info.Swarm,
        info.DockerRootDir,
        stops_containers=bool(info.ContainersRunning) and not info.LiveRestoreEnabled,
    )


def survey_node(machine: Machine, node_id: str) -> Survey:
    """Check that a machine is this node, and return its state. Errors: Conflict, Unavailable."""
    installation = read_installation(machine)  # first, since it waits for one in progress
    daemon = _identify(machine, node_id)
    facts = read_facts(machine)
    output = machine.run(_DESCRIBE_DAEMON, daemon.data_root).stdout if daemon else ""
    marks, _, command_line = output.partition("\n")
    return Survey(
        platform=get_platform(facts),
        daemon=daemon,
        command_line=command_line.split("\0")[:-1],
        has_systemd=facts.has_systemd,
        is_service="service" in marks,
        has_package=installation.has_files and "pending" not in marks,
        is_held=installation.is_held,
        extras=list_missing_wireguard_packages(facts),
    )


def _identify(machine: Machine, node_id: str) -> Daemon | None:
    """Return the daemon of the right machine; None if an earlier upgrade has left it stopped."""
    # A stopped or locked daemon cannot tell its id, but an earlier run has checked and noted it.
    is_reserved = (machine.read_file(RESERVATION_FILE) or b"").startswith(f"{node_id}.".encode())
    try:
        daemon = fetch_daemon(machine)
    except SkepError as error:
        if is_reserved and is_transient(error):
            return None
        raise
    if node_id == daemon.swarm.NodeID or (is_reserved and not daemon.swarm.NodeID):
        return daemon
    if daemon.is_locked:
        raise Conflict(f"its manager is locked: run `docker swarm unlock` there; {NO_DOCKER_HINT}")
    identity = f"the node {daemon.swarm.NodeID}" if daemon.swarm.NodeID else "in no swarm"
    raise Conflict(f"the machine at {machine.destination} is {identity}, and not this node")


def run_check(machine: Machine, package: Package) -> ScriptResult:
    """Run the new version's `skep upgrade --check` from its unpacked package."""
    path = stage_package(machine, package)
    return machine.run(_CHECK, path, timeout_s=_CHECK_TIMEOUT_S, check=False)


def download_dependencies(machine: Machine, package: Package) -> None:
    """Let apt fetch the packages that the new version needs. Errors: ScriptFailed."""
    run_detached(machine, _DOWNLOAD, stage_package(machine, package))


def install_extras(machine: Machine, names: Sequence[str]) -> None:
    """Install packages of the distribution, which `skep node rm` removes together with Skep's."""

    def add_names(old: Record) -> Record:
        packages = tuple(sorted({*old.packages, *names}))
        return replace(old, packages=packages) if "skep" in old.packages else old

    update_record(machine, add_names)
    install_from_distribution(machine, names)


def start_daemon(machine: Machine) -> None:
    """Start a stopped daemon, which the package leaves stopped. The wait for it reports errors."""
    machine.run(_START, timeout_s=_CHECK_TIMEOUT_S, check=False)


def unlock(machine: Machine, key: str) -> None:
    """Unlock the node's manager."""
    machine.api.call("POST", "/swarm/unlock", body={"UnlockKey": key})


def read_log(machine: Machine) -> list[str]:
    """Return the last lines of the service's log, if the machine answers."""
    try:
        return machine.run(_READ_LOG, check=False).stdout.splitlines()
    except SkepError:
        return []


def list_containers(
    machine: Machine, tasks: Iterable[Task], services: Iterable[Service]
) -> dict[str, Container]:
    """Return the running containers by id, except for those that are expected to end."""
    service_ids = {t.ID: t.ServiceID for t in tasks if t.DesiredState == TaskState.RUNNING}
    versions = {service.ID: service.Version.Index for service in services}
    containers = {}
    for summary in machine.api.get("/containers/json", list[dict[str, Any]]):
        task_id = (summary.get("Labels") or {}).get(_TASK_LABEL, "")
        if task_id and task_id not in service_ids:
            continue
        try:
            details = machine.api.get(api_path("containers", summary["Id"], "json"), dict[str, Any])
        except ErrorResponse as error:
            if error.http_status != 404:
                raise
            continue
        if details["State"]["Running"] and not details["HostConfig"].get("AutoRemove"):
            name, started_at = details["Name"].lstrip("/"), details["State"]["StartedAt"]
            service_id = service_ids.get(task_id, "")
            containers[summary["Id"]] = Container(
                name, started_at, task_id, service_id, versions.get(service_id, 0)
            )
    return containers


def save_state(
    machine: Machine, containers: Mapping[str, Container], aliases: Mapping[str, Sequence[str]]
) -> None:
    """Note the containers for a run that resumes, and the services' names for the standby."""
    machine.write_file(_CONTAINERS_FILE, msgspec.json.encode(containers), 0o600)
    machine.write_file(ALIASES_FILE, msgspec.json.encode(aliases), 0o600)


def read_saved_containers(machine: Machine) -> dict[str, Container]:
    """Return the containers from before the restart; none once they have been compared."""
    content = machine.read_file(_CONTAINERS_FILE) or b"{}"
    try:
        return msgspec.json.decode(content, type=dict[str, Container])
    except msgspec.DecodeError as error:
        raise Conflict(f"{_CONTAINERS_FILE} is damaged: delete it") from error


def delete_state(machine: Machine) -> None:
    """Delete the notes of an upgrade."""
    machine.run('rm -f "$@"', _CONTAINERS_FILE, ALIASES_FILE, RESERVATION_FILE)
