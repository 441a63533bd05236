"""The cluster overview endpoint, which `skep status` calls."""

from __future__ import annotations

from typing import Annotated

from fastapi import APIRouter, Depends, Request

from manager.monitoring.env import MonitoringEnv
from manager.monitoring.overview.inspect import inspect_cluster
from manager.monitoring.overview.output import add_output, parse_named_findings
from manager.routing.dependencies import Manager, Query, get_cluster_env
from manager.routing.local_call import IS_STALE_KEY
from manager.tasks.index_cache import Indexes
from skep.api.audit.recorder import AuditRecorder
from skep.api.http.bodies import JsonResponse
from skep.api.http.openapi import describe
from skep.api.http.principals import annotate
from skep.api.types.monitoring.overview import Overview

Env = Annotated[MonitoringEnv, Depends(get_cluster_env)]

_QUERY = {
    "output": (bool, "Add the last lines of the tasks that explain the first problems."),
    "finding": (
        str,
        "With `output`, run no checks, and return only the lines of this finding of an earlier "
        "response, given as `TaskID,Reason,Since`. Repeatable.",
    ),
}

router = APIRouter()


@router.get("/cluster/overview", openapi_extra=describe(Overview, query=_QUERY))
async def get_overview(
    request: Request, env: Env, manager: Manager, indexes: Indexes, query: Query
) -> JsonResponse:
    """List the cluster's problems and the changes in progress. Works without a leader."""
    is_stale = request.scope["state"].get(IS_STALE_KEY, False)
    recorder: AuditRecorder | None = getattr(request.app.state, "audit", None)
    problems = [] if recorder is None else recorder.list_problems()
    wants_output = query.boolean("output")
    if wants_output and (named := query.texts("finding")):
        overview = parse_named_findings(env.store.view(), named)
    else:
        overview = await inspect_cluster(
            env, manager, is_stale=is_stale, audit_problems=problems, indexes=indexes
        )
    if wants_output:
        open_stream = request.app.state.open_stream
        overview = await add_output(
            overview, env.store.view(), env.rights, open_stream, manager.clock
        )
        services = [finding.Name for finding in overview.Problems if finding.Output]
        annotate(request.scope, services=[*dict.fromkeys(services)])
    return JsonResponse(overview)
