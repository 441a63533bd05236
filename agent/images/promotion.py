"""The node's part of a promotion: give a stored image a name that another stack's tasks can use."""

from __future__ import annotations

from typing import Final

from starlette.requests import Request

from engine.access.tasks import select_task_images
from engine.containers.env import ContainersEnv
from engine.images.access.views import restrict_images, restrict_to_task
from engine.images.retention import get_retention_name
from skep.api.access.rights import Rights
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.errors import InvalidArgument
from skep.api.http.bodies import JsonResponse
from skep.api.http.openapi import describe
from skep.api.http.principals import annotate, get_rights
from skep.api.http.query import Query
from skep.api.http.routing import Router
from skep.api.references import Reference, parse_normalized
from skep.api.types.cluster.assignments import Confinement
from skep.api.types.deploys.promotion import NODE_PROMOTION_PATH

router = Router()

_PARAMETERS: Final = {
    "image": (str, "The new repository and the stored image's digest, as `REPOSITORY@DIGEST`."),
    "stack": (str, "The stack whose tasks will run the image."),
    "confinement": (str, "`cluster` or `stack`, if those tasks are restricted without a scope."),
}


@router.post(NODE_PROMOTION_PATH, openapi_extra=describe(str, query=_PARAMETERS))
async def post_node_image_promotion(request: Request, query: Query) -> JsonResponse:
    """Tag an image that the user may export for a stack's next deploy, and return the tag."""
    reference, stack = parse_normalized(query.text("image")), query.text("stack")
    if not reference.digest:
        raise InvalidArgument(f"the image {reference.familiar} has no digest")
    if (confinement := query.text("confinement")) not in [*Confinement]:
        raise InvalidArgument("the confinement is empty, `cluster` or `stack`")
    env, rights = request.app.state.containers_env, get_rights(request.scope)
    name = await promote_image(env, rights, reference, stack, Confinement(confinement))
    annotate(request.scope, name=reference.familiar, stack=stack)
    return JsonResponse(name)


async def promote_image(
    env: ContainersEnv,
    rights: Rights | Unrestricted,
    reference: Reference,
    stack: str,
    confinement: Confinement,
) -> str:
    """Store an image's retention tag in a stack's namespace.

    A user gains nothing beyond `docker save` in one scope and `docker load` in the other.
    Errors:  NoSuchImage, PermissionDenied.
    """
    name = get_retention_name(reference)
    if rights is UNRESTRICTED:
        await env.scopes.wait_until_current()
        source, target = env.images, select_task_images(env, stack, confinement)
    else:
        rights.require("create", "image", stack)
        restrict_images(env.images, rights, "create").check_names([parse_normalized(name)])
        source = restrict_images(env.images, rights, "export")
        target = restrict_to_task(env.images, rights.scopes, stack)
    image, index = source.store.resolve(reference.digest), source.store.find_index(reference.digest)
    env.images.store.usage.await_spec(image.id, env.images.clock.now_ns())
    # The source's spec ends that protection at once, so the new tag needs its own.
    env.images.store.usage.promoted_ns[name] = env.images.clock.now_ns()
    with env.images.store.holding(index.images if index else [image.id]):
        await target.store.tag(name, image, index, is_automatic=True)
    return name
