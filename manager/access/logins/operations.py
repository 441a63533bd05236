"""User and token operations. Each write waits for the nodes to apply it, and warns on timeout.

The leader also removes expired credentials. Nodes refuse them whether or not they are removed.
"""

from __future__ import annotations

import secrets
from collections.abc import Callable
from functools import partial
from typing import Final

from manager.access.feed import AccessEnv, wait_for_nodes
from manager.access.logins.core import users
from manager.access.logins.core.credentials import (
    list_credentials,
    remove_credentials,
    revoke_credential,
)
from manager.access.logins.core.tokens import (
    Caller,
    add_token,
    find_revocable_credential,
    list_valid_credentials,
)
from manager.state.core.transaction import Transaction
from manager.state.queries.api_port import get_ca_fingerprint
from manager.state.queries.scopes import get_access_policy
from manager.state.replicated_store import ReplicatedStore
from skep.api.access.credentials import ONE_TIME_TOKEN_PREFIX, TOKEN_PREFIX, compute_credential_id
from skep.api.errors import InvalidArgument
from skep.api.ids import new_object_id
from skep.api.types.auth.logins import (
    AccessChangeResponse,
    CredentialStatus,
    GroupChange,
    TokenResponse,
    TokenSpec,
    UserSpec,
    UserStatus,
)
from skep.process.clock import Clock
from skep.process.times import SECOND_NS

_TOKEN_BYTES: Final = 32
_NO_POLICY_WARNING: Final = "the token works only once the cluster has an access policy"
INTERVAL_S: Final = 300.0


def list_users(env: AccessEnv) -> list[UserStatus]:
    """Return all users, sorted by name."""
    view, now_s = env.store.view(), env.store.now_ns() // SECOND_NS
    statuses = (
        UserStatus(
            ID=stored.id,
            Name=stored.user.Name,
            Groups=stored.user.Groups,
            Issuer=stored.user.Issuer,
            Created=stored.meta.created_ns // SECOND_NS,
            Credentials=sum(c.Expires > now_s for c in list_credentials(view, stored.id)),
        )
        for stored in view.users.scan()
    )
    return sorted(statuses, key=lambda status: status.Name)


async def create_user(env: AccessEnv, spec: UserSpec) -> None:
    """Add a user. Errors: InvalidArgument, Conflict."""
    user_id = new_object_id()
    await env.store.update(lambda tx: users.create_user(tx, user_id, spec))


async def update_user(env: AccessEnv, name: str, change: GroupChange) -> AccessChangeResponse:
    """Change a user's groups. Errors: NotFound, InvalidArgument."""
    return await _apply(
        env, lambda tx: users.change_groups(tx, users.require_user(tx, name), change)
    )


async def revoke_user(env: AccessEnv, name: str) -> AccessChangeResponse:
    """Revoke all credentials of a user. Errors: NotFound."""
    return await _apply(env, lambda tx: users.revoke_user(tx, users.require_user(tx, name)))


async def remove_user(env: AccessEnv, name: str) -> AccessChangeResponse:
    """Remove a user, along with their credentials and grants. Errors: NotFound."""
    return await _apply(env, lambda tx: users.remove_user(tx, users.require_user(tx, name)))


def generate_token(prefix: str, fingerprint: str = "") -> tuple[str, str]:
    """Return a random token that ends with a CA's fingerprint, if one is given, and its id."""
    token = prefix + secrets.token_hex(_TOKEN_BYTES) + (fingerprint and f"_{fingerprint}")
    return token, compute_credential_id(token.encode())


async def create_token(env: AccessEnv, caller: Caller, spec: TokenSpec) -> TokenResponse:
    """Return a new token, and store its digest. See `add_token` for errors."""
    prefix = ONE_TIME_TOKEN_PREFIX if spec.OneTime else TOKEN_PREFIX
    token, token_id = generate_token(prefix, get_ca_fingerprint(await env.store.read_current()))
    credential, user = await env.store.update(lambda tx: add_token(tx, caller, spec, token_id))
    if get_access_policy(env.store.view()) is None:
        warnings = [_NO_POLICY_WARNING]
    else:  # only the leader checks one-time tokens
        warnings = [] if spec.OneTime else await wait_for_nodes(env)
    return TokenResponse(
        ID=token_id, Token=token, User=user.Name, Expires=credential.Expires, Warnings=warnings
    )


def list_tokens(env: AccessEnv, caller: Caller, user_name: str) -> list[CredentialStatus]:
    """Return valid tokens and certificates. Errors: NotFound, AdminRequired."""
    now_s = env.store.now_ns() // SECOND_NS
    return list_valid_credentials(env.store.view(), caller, user_name, now_s)


async def revoke(env: AccessEnv, caller: Caller, prefix: str) -> AccessChangeResponse:
    """Revoke a token or certificate by its id. Errors: NotFound, InvalidArgument."""
    return await _apply(
        env, lambda tx: revoke_credential(tx, find_revocable_credential(tx, caller, prefix))
    )


async def log_out(env: AccessEnv, caller: Caller) -> AccessChangeResponse:
    """Revoke the caller's own credential. Errors: InvalidArgument if it used none."""
    if not caller.credential_id:
        raise InvalidArgument("this client has not logged in, so there is nothing to revoke")
    return await revoke(env, caller, caller.credential_id)


async def remove_expired_credentials(store: ReplicatedStore, clock: Clock) -> None:
    """Remove expired credentials at regular intervals, until cancelled."""
    while True:
        now_s = store.now_ns() // SECOND_NS
        credentials = (stored.credential for stored in store.view().credentials.scan())
        if expired := [credential for credential in credentials if credential.Expires <= now_s]:
            await store.batch(partial(remove_credentials, credentials=[c]) for c in expired)
        await clock.sleep(INTERVAL_S)


async def _apply(env: AccessEnv, change: Callable[[Transaction], None]) -> AccessChangeResponse:
    await env.store.update(change)
    return AccessChangeResponse(Warnings=await wait_for_nodes(env))
