"""Routes of the access policy. Not in Docker's API."""

from __future__ import annotations

from typing import Annotated

from fastapi import APIRouter
from msgspec.structs import replace

from api.http.bodies import EmptyResponse, body
from api.http.openapi import describe
from api.types.access import AccessPolicy
from manager.access.propagation import wait_for_nodes
from manager.core.objects.access import ACCESS_SETTINGS_ID, AccessSettings
from manager.core.store.transaction import Transaction
from manager.routes.envs import Cluster

router = APIRouter()


@router.post("/cluster/access", openapi_extra=describe(None))
async def post_access_policy(
    env: Cluster, policy: Annotated[AccessPolicy, body(AccessPolicy)]
) -> EmptyResponse:
    """Replace the access policy."""

    def change(tx: Transaction) -> None:
        settings = tx.access_settings.get(ACCESS_SETTINGS_ID) or tx.access_settings.create(
            AccessSettings(id=ACCESS_SETTINGS_ID)
        )
        tx.access_settings.update(replace(settings, policy=policy))

    await env.store.update(change)
    await wait_for_nodes(env)
    return EmptyResponse(200)
