"""Recognize a renamed service, and hand its addresses to its *successor*.

A successor is a new service with the data, a published port or a host name of a service that is no
longer in the file. Pruning comes too late to release these, so the old service stops in the step
that creates its successor.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from manager.gateway.core.admission import get_host_paths
from manager.gateway.core.option_admission import list_guard_hazards
from manager.orchestrator.core.spec_versions import with_replica_count
from manager.scheduler.core.requirements import host_ports
from manager.stacks.core.changeset import Changeset
from manager.stacks.core.members import is_server
from manager.stacks.core.remarks import build_downtime_hazard
from manager.state.queries.stacks import list_services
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
    created = [(s, list_endpoints(s)) for s in specs if may_hand_over and s.Name not in stored]
    for name in sorted(stored.keys() - {spec.Name for spec in specs}):
        old, endpoints = stored[name], list_endpoints(stored[name])
        for new in (spec for spec, wanted in created if wanted & endpoints):
            if prunes:
                changeset.successors.setdefault(name, []).append(new.Name)
                changeset.add_hazards(list_guard_hazards(old, new))
                stopped[name] = _without_traffic(old)
            elif not _has_host_port(new):  # services on different nodes can share a host port
                changeset.refuse(
                    "service",
                    new.Name,
                    f"it has a port or a host name of {name}, which is not in "
                    "the file: if the service is renamed, deploy with --prune",
                )
    changeset.remarks.extend(
        build_downtime_hazard(
            name,
            f"it is renamed to {changeset.successors[name][0]}, and stops first: requests fail "
            "until the new service runs and its clients in the stack use the new name",
            "deploy when downtime is acceptable, or keep the name",
        )
        for name in stopped
        if is_server(stored[name])
    )
    return [*stopped.values()]


def list_endpoints(spec: ServiceSpec) -> set[str]:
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
