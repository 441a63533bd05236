"""Point a login at another manager of its cluster, at which its certificate is valid too."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from skep.api.errors import Conflict, SkepError
from skep.client.connection.api_client import ApiClient
from skep.client.connection.resolve import read_context_endpoint
from skep.client.core.endpoint import Endpoint
from skep.client.login.contexts import LoginContext, LoginRecord

_PROBE_TIMEOUT_S: Final = 10.0


def move_login(
    config_dir: Path, context: LoginContext, login: LoginRecord, target: Endpoint
) -> LoginRecord:
    """Rewrite a context, if its login works at the new manager. Errors: SkepError."""
    endpoint = read_context_endpoint(config_dir, context.name)
    try:
        with closing(ApiClient(replace(target, tls=endpoint.tls))) as api:
            api.call("GET", "/version", timeout_s=_PROBE_TIMEOUT_S)
    except SkepError as error:
        raise Conflict(
            f'the context "{context.name}" stays at {login.Host}, since its login does not work at '
            f"{target}: {error.message}. For a new login there, use --force instead of --move"
        ) from error
    moved = replace(login, Host=str(target))
    context.write(moved, *context.read_credentials(), context.read_ca())
    return moved
