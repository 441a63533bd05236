"""Seal and reseal values, and manage the keys.

Sealing compares a value with no secret, revocation or earlier line, and uses a random nonce. So
its result confirms no guess.
"""

from __future__ import annotations

import asyncio
from secrets import token_bytes, token_hex
from typing import Final

from manager.routing.env import ClusterEnv
from manager.secrets.sealed.core.binding import choose_scope_id, identify_secret
from manager.secrets.sealed.core.cipher import KEY_BYTES, NONCE_BYTES, encrypt_value
from manager.secrets.sealed.core.files import build_content, open_lines
from manager.secrets.sealed.core.keyring import activate_key, erase_key, find_active_key
from manager.state.core.names import check_file_name, check_stack_name
from manager.state.core.query import View
from manager.state.objects.sealing_key import SealingKey
from skep.api.access.rights import AdminRequired
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.sealed_values import SealedValue, parse_sealed_value
from skep.api.stack_patterns import check_stack_pattern, is_stack_pattern
from skep.api.types.deploys.sealed_secrets import (
    ResealRequest,
    SealingKeyStatus,
    SealRequest,
    SealResponse,
)
from skep.process.times import to_api_time

_ID_BYTES: Final = 6
_FIRST_KEY_WARNING: Final = (
    "the cluster has created its first sealing key, which its earlier backups lack: keep the "
    "plain values until an administrator has run `skep cluster backup`"
)


async def seal_values(env: ClusterEnv, stack: str, request: SealRequest) -> SealResponse:
    """Seal values for a stack or a pattern. Errors: InvalidArgument, PermissionDenied."""
    _check_request(env, stack, request.Name, request.Key)
    await asyncio.to_thread(build_content, request.Values)  # no deploy could use such values
    view = await env.store.read_current()
    scope_id, warnings = choose_scope_id(view, stack), []
    if (key := find_active_key(view)) is None:
        new = _generate_key()
        key = await env.store.update(lambda tx: find_active_key(tx) or activate_key(tx, new))
        warnings.append(_FIRST_KEY_WARNING)
    header = SealedValue(key.id, stack, scope_id)
    secret = identify_secret(stack, request.Name, request.Key)
    values = await asyncio.to_thread(
        lambda: {name: _seal(key, header, secret, name, v) for name, v in request.Values.items()}
    )
    return SealResponse(Values=values, Warnings=warnings)


async def reseal_values(env: ClusterEnv, stack: str, request: ResealRequest) -> SealResponse:
    """Return new values for the lines that lack the active key or the stack's present scope.

    Errors:  InvalidArgument if a line does not open in the stack; PermissionDenied.
    """
    _check_request(env, stack, request.Secret.Name, request.Secret.Key)
    if request.HandOver and env.rights is not UNRESTRICTED:
        raise AdminRequired(env.rights.user, "a hand-over of sealed values")
    return await asyncio.to_thread(_reseal, await env.store.read_current(), stack, request)


def _reseal(view: View, stack: str, request: ResealRequest) -> SealResponse:
    sealed, values = request.Secret, {}
    opened = open_lines(view, stack, sealed, allows_other_scope=request.HandOver)
    key, secret = find_active_key(view), identify_secret(stack, sealed.Name, sealed.Key)
    assert key is not None  # a line has opened
    for line in sealed.Lines:
        # The line keeps its stack or pattern, which has just been authenticated.
        old = parse_sealed_value(line.Value)._replace(ciphertext="")
        header = SealedValue(key.id, old.stack, choose_scope_id(view, old.stack))
        if header != old:
            values[line.Variable] = _seal(key, header, secret, line.Variable, opened[line.Variable])
    return SealResponse(Values=values)


def _check_request(env: ClusterEnv, stack: str, name: str, key: str) -> None:
    (check_stack_pattern if is_stack_pattern(stack) else check_stack_name)(stack)
    if env.rights is not UNRESTRICTED:
        env.rights.require("update", "secret", stack)
    if name != f"{stack}_{key}":  # a deploy derives a valid name from any key
        check_file_name(name.removeprefix(f"{stack}_"))


def _seal(key: SealingKey, header: SealedValue, secret: str, variable: str, data: bytes) -> str:
    nonce = token_bytes(NONCE_BYTES)
    return str(encrypt_value(key.key, header, secret, variable, data, nonce=nonce))


def list_keys(env: ClusterEnv) -> list[SealingKeyStatus]:
    """Return the keys, newest first."""
    return [
        SealingKeyStatus(ID=key.id, State=key.state, CreatedAt=to_api_time(key.meta.created_ns))
        for key in sorted(env.store.view().sealing_keys, key=lambda key: -key.meta.created_ns)
    ]


async def rotate_key(env: ClusterEnv) -> list[SealingKeyStatus]:
    """Seal with a new key from now on, and return all keys."""
    new = _generate_key()
    await env.store.update(lambda tx: activate_key(tx, new))
    return list_keys(env)


async def retire_key(env: ClusterEnv, key_id: str) -> list[SealingKeyStatus]:
    """Erase an old key, and return all keys. Errors: NotFound, Conflict."""
    await env.store.update(lambda tx: erase_key(tx, key_id))
    return list_keys(env)


def _generate_key() -> SealingKey:
    return SealingKey(id=token_hex(_ID_BYTES), key=token_bytes(KEY_BYTES))
