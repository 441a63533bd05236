"""Read the SKEP_TOKEN environment variable, which authenticates `skep` over TCP."""

# ruff: noqa: PLC0415 - the imports are slow, and rarely needed

from __future__ import annotations

import os

from skep.api.errors import InvalidArgument
from skep.client.core.endpoint import Endpoint

TOKEN_VARIABLE = "SKEP_TOKEN"  # noqa: S105 - not a password
WORKER_CA_HEADER = b"# Skep workers\n"
"""The first line of a worker context's CA file. A worker could replay a token, so it gets none."""


def read_token_variable() -> str:
    """Return the value of SKEP_TOKEN, or "" if it is not set."""
    return os.environ.get(TOKEN_VARIABLE, "").strip()


def check_token(token: str, source: str) -> None:
    """Reject a value that is not a Skep token, since it could be an unrelated secret."""
    from skep.api.access.credentials import TOKEN_PREFIX

    if not (
        token.startswith(TOKEN_PREFIX) and token.isascii() and token.replace("_", "").isalnum()
    ):
        raise InvalidArgument(
            f"{source} is not a token: tokens are one word that begins with {TOKEN_PREFIX}"
        )


def build_token_headers(endpoint: Endpoint) -> dict[str, str]:
    """Return the Authorization header, if a token should be sent. Errors: InvalidArgument."""
    token = read_token_variable()
    if not token or endpoint.scheme != "tcp" or _trusts_workers(endpoint):
        return {}
    from skep.api.access.credentials import ONE_TIME_TOKEN_PREFIX

    check_token(token, TOKEN_VARIABLE)
    if token.startswith(ONE_TIME_TOKEN_PREFIX):  # only `skep login` uses it
        return {}
    if not (endpoint.tls and endpoint.tls.should_verify) and not _is_loopback(endpoint.host):
        raise InvalidArgument(
            f"refusing to send {TOKEN_VARIABLE} to {endpoint} without verified TLS: add --tlsverify"
        )
    return {"Authorization": f"Bearer {token}"}


def _trusts_workers(endpoint: Endpoint) -> bool:
    if endpoint.tls is None or endpoint.tls.ca is None or not os.path.isfile(endpoint.tls.ca):
        return False
    try:
        with endpoint.tls.ca.open("rb") as file:
            return file.read(len(WORKER_CA_HEADER)) == WORKER_CA_HEADER
    except OSError:  # the connection reports this
        return False


def _is_loopback(host: str) -> bool:
    from ipaddress import ip_address

    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
