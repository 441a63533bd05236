"""Keep a service's traffic on its former target port until its tasks listen on the new port.

Nodes know one target port for all tasks of a service. The port therefore switches at once, when
half of the tasks have the new port, and the other tasks then get no traffic.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from manager.orchestrator.core.readiness import is_exempt
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from skep.api.behavior_changes.v0_5 import CHANGED_TARGET_PORTS
from skep.api.labels.http_options import list_guards
from skep.api.labels.table.http import HTTP_TARGET_PORT
from skep.api.labels.table.services import READINESS, ReadinessMode
from skep.api.readiness import map_targets
from skep.api.types.networking.overlay import OverlayService


def find_former_ports(
    view: View | Transaction, service: Service, task: Task, *, is_ingress: bool = True
) -> dict[int, int]:
    """Map each changed target port that a task lacks to the port on which it serves instead."""
    labels, report = service.spec.Labels, task.status.Readiness
    if task.spec_version == service.spec_version and task.endpoint.Ports == service.endpoint.Ports:
        return {}  # after a rollback, the version is restored before the endpoint
    if READINESS.read(labels) is ReadinessMode.OFF:
        return {}
    if is_exempt(view, service.spec, CHANGED_TARGET_PORTS):
        return {}
    routed, moves = HTTP_TARGET_PORT.read(labels), []
    if is_ingress and task.endpoint.Ports != service.endpoint.Ports:
        old = map_targets(task.endpoint.Ports)
        moves += [(new, old.get(n, new)) for n, new in map_targets(service.endpoint.Ports).items()]
    if routed and report is not None:  # a change of this label replaces no task
        for earlier in (task.service_labels, (service.previous_spec or service.spec).Labels):
            earlier_ports = HTTP_TARGET_PORT.read(earlier)
            added = [port for port in routed if port not in earlier_ports]
            pairs = zip(added, (p for p in earlier_ports if p not in routed), strict=False)
            # A task that stays never reports on an ephemeral port, so the move would never end.
            moves += [
                (new, former)
                for new, former in pairs
                if report.is_known(new) or task.spec != service.spec.TaskTemplate
            ]
    return {
        new: former
        for new, former in moves
        if new != former
        and (report is None or report.get_port(former).State.is_open)
        and (report is None or not report.get_port(new).State.is_open)
        # A port outside the route has no guard, and must not lead to the guarded port.
        and (new in routed or not list_guards(labels))
    }


def select_targets(
    view: View, service: Service, tasks: Sequence[Task], *, is_ingress: bool, has_rollout: bool
) -> tuple[list[Task], dict[int, int]]:
    """Return the tasks that get traffic, and the former ports if these tasks need them.

    In a rollout, the stable tasks keep the traffic, or the canary would get more than its share.
    """
    moves = [
        (task, find_former_ports(view, service, task, is_ingress=is_ingress)) for task in tasks
    ]
    moved = [task for task, ports in moves if not ports]
    former = next((ports for _, ports in moves if ports), {})
    if not former or (2 * len(moved) >= len(tasks) and not has_rollout):
        return moved, {}
    return [task for task, ports in moves if ports == former], former


def with_former_ports(service: OverlayService, former: Mapping[int, int]) -> OverlayService:
    """Replace target ports. Published ports and the route change alike, which keeps the guards."""
    ports = tuple(
        replace(port, TargetPort=former.get(port.TargetPort, port.TargetPort))
        if port.Protocol in ("", "tcp")
        else port
        for port in service.ports
    )
    if (route := service.http) is not None:
        main, *extra = dict.fromkeys(former.get(p, p) for p in (route.port, *route.extra_ports))
        hosts = tuple(
            replace(rule, port=0 if (port := former.get(rule.port, rule.port)) == main else port)
            for rule in route.hosts
        )
        route = replace(route, port=main, extra_ports=tuple(extra), hosts=hosts)
    return replace(service, ports=ports, http=route)
