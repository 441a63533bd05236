"""Log in a client that cannot use a certificate, such as a browser: it gets a short-lived token."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from msgspec.structs import replace

from manager.access.logins.certificates import check_has_policy
from manager.access.logins.core.credentials import (
    Login,
    add_credential,
    compute_expiry,
    get_now_s,
    redeem_token,
)
from manager.access.logins.operations import generate_token
from manager.access.propagation import AccessEnv, wait_for_nodes
from manager.state.core.transaction import Transaction
from skep.api.access.credentials import TOKEN_PREFIX, compute_credential_id
from skep.api.types.access import CredentialKind
from skep.api.types.logins import SessionRequest, TokenResponse


async def start_session_with_token(env: AccessEnv, request: SessionRequest) -> TokenResponse:
    """Return a session for the user of a token. Errors: Unauthenticated, Conflict."""
    token_id = compute_credential_id(request.Token.encode())
    return await issue_session(env, 0, partial(redeem_token, token_id=token_id))


async def issue_session(
    env: AccessEnv, ttl_s: int, authenticate: Callable[[Transaction], Login]
) -> TokenResponse:
    """Return a session for the user that `authenticate` returns, once all nodes accept it.

    Errors:  Conflict if the cluster has no policy or too many credentials.
    """
    kind = CredentialKind.SESSION
    token, token_id = generate_token(TOKEN_PREFIX)

    def change(tx: Transaction) -> TokenResponse:
        check_has_policy(tx)
        login = authenticate(tx)
        expires_s = compute_expiry(kind, ttl_s, login, get_now_s(tx))
        add_credential(tx, token_id, kind, login, expires_s)
        return TokenResponse(ID=token_id, Token=token, User=login.user.Name, Expires=expires_s)

    response = await env.store.update(change)
    return replace(response, Warnings=await wait_for_nodes(env))
