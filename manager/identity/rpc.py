"""The Identity gRPC service: nodes get tokens for their tasks."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

import msgspec

from manager.caller import caller
from manager.identity.core.claims import authorize_token, has_leased_secret
from manager.identity.core.settings import load_vault_settings
from manager.identity.keys import issue_token
from manager.state.replicated_store import ReplicatedStore
from protos.skep.v1.identity_pb2 import IssueTokenRequest, IssueTokenResponse
from skep.api.cluster_errors import InvalidSpec
from skep.api.errors import InvalidArgument
from skep.api.labels.identity_token import VAULT_AUDIENCE
from skep.transport.server import ServerCall


class IdentityService:
    """Runs on every manager. Only the leader can create the first key."""

    def __init__(self, store: ReplicatedStore, read_barrier: Callable[[], Awaitable[None]]) -> None:
        self._store = store
        self._read_barrier = read_barrier

    async def IssueToken(
        self, request: IssueTokenRequest, context: ServerCall
    ) -> IssueTokenResponse:
        """Sign a token for a task of the caller's node.

        Errors:  TokenRefused, InvalidArgument, FeatureUnavailable, Unavailable.
        """
        # A partitioned manager must not use stale state to sign for a task that has ended.
        await self._read_barrier()
        view = self._store.view()
        granted = authorize_token(
            view, caller().node_id, request.task_id, request.audience, request.lifetime_s
        )
        task = view.tasks.require(request.task_id)
        is_for_leases = request.audience == VAULT_AUDIENCE and has_leased_secret(view, task)
        try:
            settings = msgspec.msgpack.encode(load_vault_settings(view)) if is_for_leases else b""
        except InvalidSpec as error:  # drop the Docker CLI prefix from the task's error
            raise InvalidArgument(error.reason) from error
        return IssueTokenResponse(
            token=await issue_token(self._store, granted),
            lifetime_s=granted.lifetime_s,
            vault_settings=settings,
        )
