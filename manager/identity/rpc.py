"""The Identity gRPC service: nodes get tokens for their tasks."""

from __future__ import annotations

from typing import Final

import msgspec

from manager.caller import Caller
from manager.feature import FeatureEnv, on_any_manager
from manager.identity.core.claims import authorize_token, has_leased_secret
from manager.identity.core.settings import load_vault_settings
from manager.identity.keys import issue_token
from protos import calls
from protos.skep.v1.identity_pb2 import IssueTokenRequest, IssueTokenResponse
from skep.api.cluster_errors import InvalidSpec
from skep.api.errors import InvalidArgument
from skep.api.labels.identity_token import VAULT_AUDIENCE


async def sign_token(
    env: FeatureEnv, caller: Caller, request: IssueTokenRequest
) -> IssueTokenResponse:
    """Sign a token for a task of the caller's node. Only the leader can create the first key.

    Errors:  TokenRefused, InvalidArgument, FeatureUnavailable, Unavailable.
    """
    # A partitioned manager must not use stale state to sign for a task that has ended.
    await env.read_barrier()
    view = env.store.view()
    granted = authorize_token(
        view, caller.node_id, request.task_id, request.audience, request.lifetime_s
    )
    task = view.tasks.require(request.task_id)
    is_for_leases = request.audience == VAULT_AUDIENCE and has_leased_secret(view, task)
    try:
        settings = msgspec.msgpack.encode(load_vault_settings(view)) if is_for_leases else b""
    except InvalidSpec as error:  # drop the Docker CLI prefix from the task's error
        raise InvalidArgument(error.reason) from error
    return IssueTokenResponse(
        token=await issue_token(env.store, granted),
        lifetime_s=granted.lifetime_s,
        vault_settings=settings,
    )


HANDLERS: Final = (on_any_manager(calls.ISSUE_TOKEN, sign_token),)
