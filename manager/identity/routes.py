"""Routes that publish and rotate the keys of identity tokens. Not in Docker's API."""

from __future__ import annotations

from typing import Any

from fastapi import APIRouter

from manager.identity.core.documents import JWKS_PATH, build_discovery_document, build_key_set
from manager.identity.keys import list_keys, rotate_key
from manager.routing.dependencies import Cluster, Query
from skep.api.http.bodies import JsonResponse
from skep.api.http.openapi import describe
from skep.api.types.auth.identity import SigningKeyStatus

router = APIRouter()


@router.get("/cluster/identity/keys", openapi_extra=describe(list[SigningKeyStatus]))
async def get_keys(env: Cluster) -> JsonResponse:
    """List the public keys that verify identity tokens. The first request creates a key."""
    return JsonResponse(await list_keys(env.store))


@router.post(
    "/cluster/identity/rotate",
    openapi_extra=describe(
        list[SigningKeyStatus],
        query={
            "now": (bool, "Sign with the next key at once."),
            "revoke": (bool, "Sign with a new key at once, and remove all other keys."),
        },
    ),
)
async def post_rotate(env: Cluster, query: Query) -> JsonResponse:
    """Publish the next signing key."""
    activate_now, revoke_others = query.strict_boolean("now"), query.strict_boolean("revoke")
    return JsonResponse(
        await rotate_key(env.store, activate_now=activate_now, revoke_others=revoke_others)
    )


@router.get(JWKS_PATH, openapi_extra=describe(dict[str, Any]))
async def get_key_set(env: Cluster) -> JsonResponse:
    """Show the public keys as a JWK Set."""
    return JsonResponse(build_key_set(env.store.view()))


@router.get("/.well-known/openid-configuration", openapi_extra=describe(dict[str, Any]))
async def get_discovery_document(env: Cluster) -> JsonResponse:
    """Show the issuer's metadata, as OpenID Connect Discovery defines it."""
    return JsonResponse(build_discovery_document(env.store.view()))
