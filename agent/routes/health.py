"""The route behind `skep doctor`, and behind `skep status` where no leader answers."""

from __future__ import annotations

import asyncio
import os

from starlette.requests import Request

from agent.core.swarm_status import ManagerPhase
from agent.health.diagnosis import describe_stopped_manager, expire
from agent.ports.manager_api import ManagerRequest, fetch
from agent.swarm.env import SwarmEnv
from skep.api.errors import SkepError
from skep.api.http.bodies import JsonResponse
from skep.api.http.openapi import describe
from skep.api.http.query import Query
from skep.api.http.routing import Router
from skep.api.types.node_health import NodeProblem
from skep.api.types.overview import MANAGER_SILENT, Finding, FindingLevel, NodeDiagnosis
from skep.process.printable import sanitize_line
from skep.process.tasks import wait_first

router = Router()


@router.get("/skep/health", openapi_extra=describe(NodeDiagnosis))
async def get_node_health(request: Request, query: Query) -> JsonResponse:
    """List the problems that this node sees. With `probe`, it tests its tunnels first."""
    env: SwarmEnv = request.app.state.swarm_env
    if (node := env.membership.node) is None:
        return JsonResponse(NodeDiagnosis([]))
    problems, own = await asyncio.gather(
        node.diagnose(probes_paths=query.boolean("probe")), _check_own_manager(env)
    )
    findings = [
        Finding(
            Level=FindingLevel.ERROR if problem.is_error else FindingLevel.WARNING,
            Reason=problem.reason,
            Kind="node",
            Name=os.uname().nodename,
            Message=sanitize_line(problem.message),
            Command="skep doctor",
        )
        for problem in (*own, *problems)
    ]
    return JsonResponse(NodeDiagnosis(findings))


async def _check_own_manager(env: SwarmEnv) -> list[NodeProblem]:
    if (status := env.membership.status).manager is not ManagerPhase.SERVING:
        return describe_stopped_manager(status)
    try:
        request = ManagerRequest(b"GET", b"/health/live")
        await wait_first(fetch(env.manager, request), expire(env.clock))
    except SkepError as error:
        message = (
            f"its own manager is unreachable ({error.message}): use another manager, and restart "
            "this node's daemon if that lasts"
        )
        return [NodeProblem(reason=MANAGER_SILENT, message=message)]
    return []
