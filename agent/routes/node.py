"""Skep-specific routes for this node's health, WireGuard, audit log and compatibility level."""

from __future__ import annotations

import asyncio
import os
from typing import Annotated

from starlette.requests import Request

from agent.access.audit import NodeAudit
from agent.health.diagnosis import diagnose_node, raise_after
from agent.networks.operations import NodeNetworksEnv
from agent.startup.origin import set_node_level
from agent.swarm.core.swarm_status import ManagerPhase
from agent.swarm.env import SwarmEnv
from agent.swarm.ports.manager import ManagerRequest, fetch
from skep.api.audit.recorder import SEARCH_PARAMETERS
from skep.api.compatibility import Compatibility, limit_level_for_client
from skep.api.errors import Conflict, SkepError
from skep.api.http.bodies import JsonResponse, body
from skep.api.http.openapi import describe
from skep.api.http.query import Query
from skep.api.http.routing import Router
from skep.api.remedies import append_remedy
from skep.api.types.auth.audit import AuditPage
from skep.api.types.monitoring.node_health import NodeProblem
from skep.api.types.monitoring.overview import MANAGER_SILENT, Finding, FindingLevel, NodeDiagnosis
from skep.api.types.networking.wireguard_status import WireGuardSupport
from skep.process.printable import sanitize_line
from skep.process.tasks import wait_first

router = Router()

_AUDIT_PARAMETERS = {
    **SEARCH_PARAMETERS,
    "manager": (bool, "Include the records of the node's manager."),
}
_DATA_PATH_PORT = {"dataPathPort": (int, "Check the node's firewall for this UDP port.")}


@router.get("/skep/health", openapi_extra=describe(NodeDiagnosis))
async def get_node_health(request: Request, query: Query) -> JsonResponse:
    """List the problems detected on this node. With `probe`, test its tunnels first."""
    env: SwarmEnv = request.app.state.swarm_env
    return JsonResponse(NodeDiagnosis(await list_problems(env, query.boolean("probe"))))


async def list_problems(env: SwarmEnv, should_probe_paths: bool) -> list[Finding]:
    """Return the problems that the node detects without a manager."""
    if (node := env.membership.node) is None:
        return []
    problems, manager_problems = await asyncio.gather(
        diagnose_node(node, env.clock, should_probe_paths=should_probe_paths),
        _check_local_manager(env),
    )
    return [
        Finding(
            Level=FindingLevel.ERROR if problem.is_error else FindingLevel.WARNING,
            Reason=problem.reason,
            Kind="node",
            Name=os.uname().nodename,
            Message=append_remedy(sanitize_line(problem.message), problem.remedy),
            Command="skep doctor",
        )
        for problem in (*manager_problems, *problems)
    ]


async def _check_local_manager(env: SwarmEnv) -> list[NodeProblem]:
    if env.membership.status.manager is not ManagerPhase.SERVING:
        return []
    try:
        request = ManagerRequest(b"GET", b"/health/live")
        await wait_first(fetch(env.manager, request), raise_after(env.clock))
    except SkepError as error:
        message = (
            f"its own manager is unreachable ({error.message}): use another manager, and restart "
            "this node's daemon if that lasts"
        )
        return [NodeProblem(reason=MANAGER_SILENT, message=message)]
    return []


@router.get("/skep/wireguard", openapi_extra=describe(WireGuardSupport, query=_DATA_PATH_PORT))
async def get_wireguard_support(request: Request, query: Query) -> JsonResponse:
    """Show whether this node can do with and without WireGuard. Managers ask before a switch."""
    state, problem, port = request.app.state, "", query.integer("dataPathPort")
    try:
        await state.check_wireguard_support()
    except SkepError as error:
        problem = error.message
    chain = await state.find_blocking_chain(port, "udp") if port else ""
    return JsonResponse(WireGuardSupport(Problem=problem, IsDataPathBlocked=bool(chain)))


@router.get("/skep/audit", openapi_extra=describe(AuditPage, query=_AUDIT_PARAMETERS))
async def get_local_audit(request: Request, arguments: Query) -> JsonResponse:
    """Search the audit log of this node."""
    audit: NodeAudit = request.app.state.audit
    return JsonResponse(await audit.search(arguments, with_manager=arguments.boolean("manager")))


@router.get("/skep/compatibility", openapi_extra=describe(Compatibility))
async def get_node_compatibility(request: Request) -> JsonResponse:
    """Show the node's compatibility level."""
    level = request.app.state.system_env.settings.compatibility_level
    user_agent = request.headers.get("user-agent", "")
    return JsonResponse(Compatibility(limit_level_for_client(level, user_agent)))


@router.post("/skep/compatibility", openapi_extra=describe(Compatibility))
async def post_node_compatibility(
    request: Request, wanted: Annotated[Compatibility, body(Compatibility)]
) -> JsonResponse:
    """Set a standalone node's compatibility level; respond with 409 if it is in a swarm."""
    node: NodeNetworksEnv = request.app.state.node_networks
    await node.wait_for_status()
    if node.status().in_swarm:
        raise Conflict("this node has the compatibility level of its swarm: set it on a manager")
    await set_node_level(request.app.state.system_env.settings, wanted.Level)
    return JsonResponse(wanted)
