"""The routes behind `skep deploy --from`. They run on the leader, which knows the nodes' images."""

from __future__ import annotations

import asyncio
from typing import Annotated, Final
from urllib.parse import urlencode

from fastapi import APIRouter, Depends, Request

from manager.promotion.core.copies import ImageCopy, plan_image_copies
from manager.promotion.core.release import describe_release
from manager.routing.dependencies import Query, body, get_cluster_env
from manager.stacks.builds import BuildPlanEnv, wait_for_inventory
from manager.tunnel.broadcast import call_node
from protos.skep.v1.tunnel_pb2 import RequestHead
from skep.api.access.principal import encode_principal
from skep.api.errors import Conflict, Unavailable
from skep.api.http.bodies import JsonResponse
from skep.api.http.openapi import describe
from skep.api.http.principals import annotate, get_principal
from skep.api.types.deploys.promotion import NODE_PROMOTION_PATH, PromotionRequest, RunningRelease

router = APIRouter()

_Env = Annotated[BuildPlanEnv, Depends(get_cluster_env)]
_Body = Annotated[PromotionRequest, body(PromotionRequest)]
_QUERY: Final = {"revision": (int, "The revision whose problems to list, instead of the newest.")}
_NODE_TIMEOUT_S: Final = 8.0  # three attempts fit into the 30 s that a follower waits


@router.get("/stacks/{name}/release", openapi_extra=describe(RunningRelease, query=_QUERY))
async def get_stack_release(name: str, env: _Env, query: Query) -> JsonResponse:
    """Show the images that a stack runs, and whether they can be promoted."""
    inventory = await wait_for_inventory(env)
    view = await env.store.read_current()
    now_ns, judged = env.store.now_ns(), query.integer("revision", 0)
    return JsonResponse(describe_release(view.unfiltered, inventory, name, now_ns, judged))


@router.post("/stacks/{name}/images/promote", openapi_extra=describe(list[str]))
async def post_stack_images(name: str, env: _Env, request: Request, wanted: _Body) -> JsonResponse:
    """Let a stack use local images that another stack runs, and list those that it lacked."""
    annotate(request.scope, source=wanted.From, dry_run=wanted.DryRun)
    inventory = await wait_for_inventory(env)
    copies = plan_image_copies(await env.store.read_current(), inventory, env.rights, name, wanted)
    if not wanted.DryRun:
        errors = await asyncio.gather(*(_try_copy(request, copy) for copy in copies))
        if any(errors):
            raise Conflict("\n  ".join([f"stack {name} was not changed:", *filter(None, errors)]))
    return JsonResponse([copy.grant.reference.familiar for copy in copies])


async def _try_copy(request: Request, copy: ImageCopy) -> str:
    """Have one node make a copy, with the caller's rights; return the error if none has."""
    grant, reasons = copy.grant, []
    query = {"image": grant.reference, "stack": grant.Owner, "confinement": grant.Confinement}
    head = RequestHead(
        method="POST",
        path=NODE_PROMOTION_PATH,
        query=urlencode(query).encode(),
        principal=encode_principal(get_principal(request.scope)),
    )
    for node in copy.nodes:
        try:
            await call_node(request.app.state.open_stream, node, head, str, _NODE_TIMEOUT_S)
        except Unavailable as error:
            reasons.append(f"{node.display_name}: {error.message}")
        else:
            return ""
    return f"cannot give it the image {grant.reference.familiar_name}: {'; '.join(reasons)}"
