"""Routes of the image trust policy. Not in Docker's API."""

from __future__ import annotations

from typing import Annotated

from fastapi import APIRouter, Depends, Request

from manager.routing.dependencies import Query, body, get_cluster_env
from manager.trust.admission import TrustEnv
from manager.trust.policy import apply_policy, explain_verdict, inspect_policy, remove_policy
from skep.api.http.bodies import EmptyResponse, JsonResponse
from skep.api.http.openapi import describe
from skep.api.types.distribution.trust import ImageVerdict, TrustPolicy, TrustPolicyResponse

Env = Annotated[TrustEnv, Depends(get_cluster_env)]

router = APIRouter()

_DRY_RUN_QUERY = {"dry-run": (bool, "Only return the warnings, and change nothing.")}
_IMAGE_QUERY = {"image": (str, "The image, with a tag or a digest.")}


@router.get("/cluster/trust", openapi_extra=describe(TrustPolicy))
async def get_trust_policy(env: Env) -> JsonResponse:
    """Show the trust policy: 404 if there is none."""
    return JsonResponse(inspect_policy(env))


@router.post("/cluster/trust", openapi_extra=describe(TrustPolicyResponse, query=_DRY_RUN_QUERY))
async def post_trust_policy(
    env: Env, query: Query, policy: Annotated[TrustPolicy, body(TrustPolicy)]
) -> JsonResponse:
    """Replace the trust policy, and verify the images of all services."""
    return JsonResponse(await apply_policy(env, policy, is_dry_run=query.strict_boolean("dry-run")))


@router.delete("/cluster/trust", openapi_extra=describe(None, status=204))
async def delete_trust_policy(env: Env) -> EmptyResponse:
    """Remove the trust policy."""
    await remove_policy(env)
    return EmptyResponse(204)


@router.get("/cluster/trust/verdict", openapi_extra=describe(ImageVerdict, query=_IMAGE_QUERY))
async def get_image_verdict(env: Env, query: Query, request: Request) -> JsonResponse:
    """Verify an image in its registry, with the credentials of X-Registry-Auth."""
    auth = request.headers.get("x-registry-auth", "")
    return JsonResponse(await explain_verdict(env, query.text("image"), auth))
