"""`skep migrate --save-swarm` and `--load-swarm`: copy a swarm's objects through a file."""

from __future__ import annotations

import base64
import shlex
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path

import msgspec

from agent.core.migration.inventory import PREDEFINED, Json
from agent.core.migration.swarm import (
    MissingObject,
    SavedSwarm,
    attachments_of,
    completed_jobs,
    find_lost_settings,
    has_node_settings,
    hostname_of,
    node_spec,
    overlay_request,
    service_spec,
)
from agent.migration.daemon import DaemonClient, DaemonError, with_query
from api.errors import InvalidArgument
from process.atomic_files import replace_file

_Step = Callable[[], str]
"""Creates one object, and describes the outcome. Errors: MissingObject, DaemonError."""

_EXISTS = "exists already, and is left as it is"


def read_swarm(old: DaemonClient) -> SavedSwarm:
    """Return the objects of a manager's swarm. Errors: DaemonError, Unavailable."""
    services, secrets = old.get("/services"), old.get("/secrets")
    # GET /networks omits the swarm-scoped ids of `host` and `bridge`, so take them from services.
    ids = {
        attachment["Target"]
        for service in services
        for attachment in attachments_of(service["Spec"])
    }
    ids |= {network["Id"] for network in old.get("/networks") if network["Scope"] == "swarm"}
    return SavedSwarm(
        services=services,
        networks=[{**old.get(f"/networks/{id_}"), "Id": id_} for id_ in sorted(ids)],
        configs=old.get("/configs"),
        secrets=secrets,
        nodes=old.get("/nodes"),
        secret_data=_read_secret_data(old, secrets),
        completed_jobs=completed_jobs(services, old.get("/tasks")),
    )


def save_swarm(old: DaemonClient, file: Path) -> list[str]:
    """Save the swarm to a file of mode 0600; return notes. Errors: DaemonError, OSError."""
    saved = read_swarm(old)
    replace_file(file, msgspec.json.format(msgspec.json.encode(saved)) + b"\n")
    notes = [
        f"secret {name} cannot be read here: get its content before you leave the swarm"
        for name in saved.unread_secrets
    ]
    if saved.secret_data:
        notes.append(f"{file} holds secrets in plain text: delete it afterwards")
    return notes


def load_swarm(
    new: DaemonClient, file: Path, report: Callable[[str], None], *, rerun_jobs: bool
) -> int:
    """Create the objects that the swarm lacks, and report each; return the number of failures.

    Errors:  InvalidArgument for an invalid file; DaemonError if the daemon is not a manager;
             OSError.
    """
    try:
        saved = msgspec.json.decode(file.read_bytes(), type=SavedSwarm)
        steps = list(_build_steps(new, saved, rerun_jobs=rerun_jobs))
    except (msgspec.MsgspecError, KeyError, TypeError) as error:
        raise InvalidArgument(f"{file} was not written by --save-swarm: {error}") from error
    new.get("/swarm")
    failures = 0
    for name, step in steps:
        try:
            report(f"{name}: {step()}")
        except (MissingObject, DaemonError) as error:
            failures += 1
            report(f"failed: {name}: {error}")
    return failures


def _read_secret_data(old: DaemonClient, secrets: list[Json]) -> dict[str, str]:
    """Read secrets from the tmpfs mounts of this node's tasks; the API never returns their data."""
    containers = Path(old.get("/info")["DockerRootDir"]) / "containers"
    data = {}
    # Skip templated secrets: a task's file holds the expanded text, not the template.
    for secret in (candidate for candidate in secrets if not candidate["Spec"].get("Templating")):
        with suppress(OSError):  # The task has ended, or we are not running as root.
            for file in containers.glob(f"*/mounts/secrets/{secret['ID']}"):
                data[secret["Spec"]["Name"]] = base64.b64encode(file.read_bytes()).decode()
    return data


def _build_steps(
    new: DaemonClient, saved: SavedSwarm, *, rerun_jobs: bool
) -> Iterator[tuple[str, _Step]]:
    for node in filter(has_node_settings, saved.nodes):
        yield f"node {hostname_of(node)}", partial(_update_node, new, node)
    for network in saved.networks:
        if network.get("Ingress"):
            yield f"network {network['Name']}", partial(_compare_ingress, new, network)
        elif network["Name"] not in PREDEFINED:
            yield f"network {network['Name']}", partial(_create_network, new, network)
    for spec in (config["Spec"] for config in saved.configs):
        yield f"config {spec['Name']}", partial(_create_secret_or_config, new, "config", spec)
    for spec in (secret["Spec"] for secret in saved.secrets):
        with_data = {**spec, "Data": saved.secret_data.get(spec["Name"], "")}
        yield f"secret {spec['Name']}", partial(_create_secret_or_config, new, "secret", with_data)
    for spec in (service["Spec"] for service in saved.services):
        is_done = spec["Name"] in saved.completed_jobs and not rerun_jobs
        step = _skip_job if is_done else partial(_create_service, new, spec, saved)
        yield f"service {spec['Name']}", step


def _fetch_ids(new: DaemonClient, kind: str) -> dict[str, str]:
    """Return the ids of the swarm's objects by their names."""
    items = new.get(f"/{kind}s")
    if kind == "network":
        swarm_scoped = {
            network["Name"]: network["Id"] for network in items if network["Scope"] == "swarm"
        }
        return {**{name: name for name in PREDEFINED}, **swarm_scoped}
    if kind == "node":
        # If two nodes have the same hostname, prefer the ready node.
        items.sort(key=lambda node: node["Status"]["State"] == "ready")
        return {hostname_of(node): node["ID"] for node in items}
    return {item["Spec"]["Name"]: item["ID"] for item in items}


def _update_node(new: DaemonClient, old: Json) -> str:
    node_id = _fetch_ids(new, "node").get(hostname_of(old))
    if node_id is None:
        raise MissingObject("it has not joined, so its labels and availability are not set")
    node = new.get(f"/nodes/{node_id}")
    target = with_query(f"/nodes/{node_id}/update", version=node["Version"]["Index"])
    new.post(target, node_spec(old, node))
    return "has its labels and availability"


def _compare_ingress(new: DaemonClient, old: Json) -> str:
    existing = next((network for network in new.get("/networks") if network.get("Ingress")), None)
    if existing is None:
        new.post("/networks/create", {**overlay_request(old), "Ingress": True})
        return "created"
    lost = find_lost_settings({**overlay_request(old), "Name": ""}, existing)
    hint = f", without {', '.join(lost)}; remove it and repeat this to get them" if lost else ""
    return f"the swarm has its own{hint}"


def _create_network(new: DaemonClient, network: Json) -> str:
    if network["Name"] in _fetch_ids(new, "network"):
        return _EXISTS
    new.post("/networks/create", overlay_request(network))
    return "created"


def _create_secret_or_config(new: DaemonClient, kind: str, spec: Json) -> str:
    if spec["Name"] in _fetch_ids(new, kind):
        return _EXISTS
    if not spec.get("Data") and not spec.get("Driver"):
        labels = spec.get("Labels") or {}
        flags = [f"--label {shlex.quote(f'{k}={v}')}" for k, v in labels.items()]
        flags += ["--template-driver golang"] if spec.get("Templating") else []
        command = " ".join(("docker", kind, "create", *flags, spec["Name"], "FILE"))
        raise MissingObject(f"its content was not saved: {command}")
    new.post(f"/{kind}s/create", spec)
    return "created"


def _skip_job() -> str:
    return "not created: this job has completed tasks, which would run again (--rerun-jobs)"


def _create_service(new: DaemonClient, old: Json, saved: SavedSwarm) -> str:
    if old["Name"] in _fetch_ids(new, "service"):
        return _EXISTS
    ids = {kind: _fetch_ids(new, kind) for kind in ("network", "secret", "config", "node")}
    spec = service_spec(old, saved, ids)
    created = new.post("/services/create", spec)
    stored = new.get(f"/services/{created['ID']}")["Spec"]
    # The swarm stores an id for the networks `host` and `bridge`.
    lost = [
        setting
        for setting in find_lost_settings(spec, stored)
        if ".Networks.Target=" not in setting
    ]
    ports = (spec.get("EndpointSpec") or {}).get("Ports") or ()
    notes = [
        *(created.get("Warnings") or ()),
        *([f"without {', '.join(lost)}"] if lost else ()),
        *(
            f"port {port['TargetPort']} is published on a new number"
            for port in ports
            if not port.get("PublishedPort")
        ),
    ]
    return "; ".join(("created", *notes))
