"""Recognize renamed services and projects, and hand a service's addresses to its *successor*.

A successor is a new service with the data, a published port or a host name of a service that is no
longer in the file. Pruning comes too late to release these, so the old service stops in the step
that creates its successor.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from typing import Final

from msgspec.structs import replace

from manager.gateway.core.admission import get_host_paths
from manager.gateway.core.option_admission import list_guard_hazards
from manager.orchestrator.claims.core.hazards import (
    build_data_hazard,
    runs_database,
    suggest_keeping_data,
)
from manager.orchestrator.core.spec_versions import with_replica_count
from manager.scheduler.core.requirements import host_ports
from manager.stacks.checks.addresses import Specs, build_downtime_hazard, is_server
from manager.stacks.checks.mounts import list_spec_claims
from manager.stacks.write.changeset import Changeset
from manager.state.core.transaction import Transaction
from manager.state.queries.data_owners import get_scope_id
from manager.state.queries.mounts import list_mounts
from manager.state.queries.previews import find_environment
from manager.state.queries.stacks import list_services
from manager.trust.core.checks import get_image
from skep.api.types.claims import describe_data
from skep.api.types.hazards import Hazard
from skep.api.types.plan_notes import PlanNote
from skep.api.types.services import ServiceSpec

_TRAFFIC_LABEL_GROUPS: Final = ("http", "ingress", "publish", "rollout", "autoscale")


def stop_renamed_services(
    changeset: Changeset,
    specs: Sequence[ServiceSpec],
    writers: Sequence[ServiceSpec],
    *,
    prunes: bool,
) -> list[ServiceSpec]:
    """Return the specs that stop renamed services, and name their outages. Write these specs first.

    writers:  the result of `prepare_volume_claims`, for the services that release their data.
    """
    stored = {s.spec.Name: s.spec for s in list_services(changeset.tx, changeset.stack)}
    stopped = {spec.Name: spec for spec in writers}
    may_hand_over = changeset.rules.hands_over_addresses
    created = [(s, _list_endpoints(s)) for s in specs if may_hand_over and s.Name not in stored]
    for name in sorted(stored.keys() - {spec.Name for spec in specs}):
        old, endpoints = stored[name], _list_endpoints(stored[name])
        for new in (spec for spec, wanted in created if wanted & endpoints):
            if prunes:
                changeset.successors.setdefault(name, []).append(new.Name)
                changeset.hazards += list_guard_hazards(old, new)
                stopped[name] = _without_traffic(old)
            elif not _has_host_port(new):  # services on different nodes can share a host port
                changeset.errors.append(
                    f"service {new.Name}: it has a port or a host name of {name}, which is not in "
                    "the file: if the service is renamed, deploy with --prune"
                )
    changeset.hazards += [
        build_downtime_hazard(
            name,
            f"it is renamed to {changeset.successors[name][0]}, and stops first: requests fail "
            "until the new service runs and its clients in the stack use the new name",
            "deploy when downtime is acceptable, or keep the name",
        )
        for name in stopped
        if is_server(stored[name])
    ]
    return [*stopped.values()]


def iter_empty_successor_hazards(
    tx: Transaction, before: Specs, after: Specs, declared: Collection[str]
) -> Iterator[Hazard]:
    """Yield a blocking hazard for a database that is renamed with its volume, without pruning."""
    created = [spec for name, spec in after.items() if name not in before and runs_database(spec)]
    for old in (spec for name, spec in after.items() if name not in declared):
        for new in (spec for spec in created if _is_same_database(old, spec)):
            volumes = [volume for claim in list_spec_claims(tx, old) for volume in claim.sources]
            if volumes and not list_spec_claims(tx, new):
                yield build_data_hazard(
                    new.Name,
                    f"it starts as an empty database, while {describe_data(volumes[0])} stays "
                    f"with {old.Name}, which is not in the file",
                    f"{suggest_keeping_data(volumes[0])}. Then deploy with --prune",
                ).as_blocking(old.Name, *volumes)


def _is_other_environment(changeset: Changeset, stack: str) -> bool:
    """Return whether the deploy is meant to run beside a stack, and not in its place."""
    own, other = changeset.environment, find_environment(changeset.tx, stack)
    return own is not None and (own.is_preview or (other is not None and other.Name != own.Name))


def check_renamed_project(changeset: Changeset, specs: Sequence[ServiceSpec]) -> None:
    """Name the stack that has the database of a new stack's project.

    This does not block, since a staging copy looks the same, and the other stack is not changed.
    Stacks of other scopes are left out, since the user may have no right to list them.
    """
    tx, stack = changeset.tx, changeset.stack
    if not changeset.rules.stops_at_hazards:
        return
    suffixes = {
        (spec.Name.removeprefix(stack), mount.Source.removeprefix(stack))
        for spec in filter(runs_database, specs)
        for mount in list_mounts(spec.TaskTemplate)
        if mount.Source and not tx.claims.count(source=mount.Source)
    }
    claims = [
        c
        for c in (tx.claims if suffixes else ())
        if c.volumes
        and (c.service_name.removeprefix(c.owner), c.source.removeprefix(c.owner)) in suffixes
        and get_scope_id(tx, c.owner) == get_scope_id(tx, stack)
        and not _is_other_environment(changeset, c.owner)
    ]
    endpoints = {endpoint for spec in specs for endpoint in _list_endpoints(spec)}
    for claim in sorted(claims, key=lambda claim: -claim.meta.updated_ns):
        services = list_services(tx, claim.owner)
        message = (
            f"stack {stack} is new, and starts with an empty database; "
            f"{describe_data(claim.source)} belongs to stack {claim.owner}"
        )
        remedy = f"if the project was renamed, deploy it as {claim.owner}"
        if changeset.errors and any(_list_endpoints(s.spec) & endpoints for s in services):
            changeset.errors.append(f"{message}: {remedy}")
            return
        if not changeset.errors:
            name = stack + claim.service_name.removeprefix(claim.owner)
            if services:  # the site is still served
                note = PlanNote(
                    Kind="project", Object=f"service {name}", Message=message, Remedy=remedy
                )
                changeset.plan_notes.append(note)
            else:
                changeset.hazards.append(build_data_hazard(name, message, remedy))
            return


def _is_same_database(old: ServiceSpec, new: ServiceSpec) -> bool:
    old_targets, new_targets = ({m.Target for m in list_mounts(s.TaskTemplate)} for s in (old, new))
    is_alike = bool(old_targets & new_targets) or get_image(old) == get_image(new)
    return is_alike and runs_database(old)


def _list_endpoints(spec: ServiceSpec) -> set[str]:
    """Return a service's published ports and host rules."""
    ports = spec.EndpointSpec.Ports if spec.EndpointSpec else ()
    numbers = {f"{p.PublishedPort}/{p.Protocol or 'tcp'}" for p in ports if p.PublishedPort}
    return numbers | get_host_paths(spec)


def _has_host_port(spec: ServiceSpec) -> bool:
    return bool(spec.EndpointSpec and host_ports(spec.EndpointSpec.Ports))


def _without_traffic(spec: ServiceSpec) -> ServiceSpec:
    """Return a spec without ports, routes and replicas. A global service keeps its tasks."""
    prefixes = tuple(f"skep.{group}" for group in _TRAFFIC_LABEL_GROUPS)
    spec = replace(
        spec,
        Labels={key: text for key, text in spec.Labels.items() if not key.startswith(prefixes)},
        EndpointSpec=spec.EndpointSpec and replace(spec.EndpointSpec, Ports=[]),
        UpdateConfig=None,  # a service that may roll itself back keeps its previous addresses
    )
    return spec if spec.Mode.Replicated is None else with_replica_count(spec, 0)
