"""Choose a provider and a flow, and get an ID token."""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from contextlib import nullcontext
from typing import Final
from urllib.parse import urlencode

from msgspec import Struct

from skep.api.errors import InvalidArgument
from skep.api.oidc.client import ProviderClient, ProviderTokens
from skep.api.oidc.discovery import MAX_TOKEN_BYTES, ProviderUnavailable, derive_nonce
from skep.api.types.logins import CertificateRequest, IdTokenLoginRequest
from skep.api.types.providers import LoginProvider
from skep.client.oidc.browser import has_browser, run_browser_flow
from skep.client.oidc.device import run_device_flow

_TOKEN_VARIABLE: Final = "SKEP_ID_TOKEN"  # noqa: S105 - a variable's name
_GITHUB_URL_VARIABLE: Final = "ACTIONS_ID_TOKEN_REQUEST_URL"
_GITHUB_TOKEN_VARIABLE: Final = "ACTIONS_ID_TOKEN_REQUEST_TOKEN"  # noqa: S105 - as above
_JOB_VARIABLES: Final = (_GITHUB_URL_VARIABLE, "GITHUB_ACTIONS", "GITLAB_CI")


class IdTokenOptions(Struct, frozen=True, kw_only=True):
    """The user's choices, which are "" if the environment decides.

    flow:           `browser` or `device`.
    last_provider:  the provider of the login to be renewed, which is preferred among several.
    """

    provider: str = ""
    flow: str = ""
    token_file: str = ""
    last_provider: str = ""


class _GitHubToken(Struct):
    value: str


def is_ci_job() -> bool:
    """Return whether this is a CI job, or the environment holds an ID token."""
    return any(map(os.environ.get, (_TOKEN_VARIABLE, *_JOB_VARIABLES)))


def prepare_login(
    providers: Sequence[LoginProvider], options: IdTokenOptions, request: CertificateRequest
) -> IdTokenLoginRequest:
    """Get an ID token, which may take the user minutes; return the request that redeems it."""
    is_job = not options.flow and (bool(options.token_file) or is_ci_job())
    provider = _choose_provider(providers, options, is_job=is_job)
    token, has_nonce = _read_token(options.token_file) if is_job else "", False
    access_token = ""
    if not token:
        if not provider.ClientID:
            token = _request_job_token(provider)
        elif is_job and not options.provider:  # a job must fail at once, not wait for a person
            raise InvalidArgument("the access policy has no provider for CI jobs")
        else:
            tokens, has_nonce = _run_flow(provider, options.flow, derive_nonce(request.CSR))
            token, access_token = tokens.id_token, tokens.access_token or ""
    return IdTokenLoginRequest(
        CSR=request.CSR,
        TTL=request.TTL,
        Provider=provider.Name,
        IDToken=token,
        AccessToken=access_token,
        HasNonce=has_nonce,
    )


def _run_flow(provider: LoginProvider, flow: str, nonce: str) -> tuple[ProviderTokens, bool]:
    """Return a person's tokens, and whether the flow guarantees the ID token's nonce."""
    client = ProviderClient(provider)
    metadata = client.discover()
    has_device_flow = bool(metadata.device_authorization_endpoint)
    if flow == "browser" or (not flow and (has_browser() or not has_device_flow)):
        return run_browser_flow(client, metadata, nonce), True
    if not has_device_flow:
        raise ProviderUnavailable(provider.Name, "it has no device flow: use --flow browser")
    return run_device_flow(client, metadata, nonce), False


def _choose_provider(
    providers: Sequence[LoginProvider], options: IdTokenOptions, *, is_job: bool
) -> LoginProvider:
    if not providers:
        raise InvalidArgument(
            "the access policy has no provider: ask an administrator for a one-time token"
        )
    if name := options.provider:
        candidates = [provider for provider in providers if provider.Name == name]
    else:
        candidates = [p for p in providers if bool(p.Audience) == is_job] or list(providers)
        candidates = [p for p in candidates if p.Name == options.last_provider] or candidates
    if len(candidates) == 1:
        return candidates[0]
    names = ", ".join(provider.Name for provider in candidates or providers)
    problem = f"there is no provider {name}" if name else "there are several providers"
    raise InvalidArgument(f"{problem}: give --provider one of {names}")


def _read_token(path: str) -> str:
    """Return the token in a file, in standard input for `-`, or else in the variable; or ""."""
    if not path:
        return os.environ.get(_TOKEN_VARIABLE, "").strip()
    try:
        with nullcontext(sys.stdin.buffer) if path == "-" else open(path, "rb") as file:
            token = file.read(MAX_TOKEN_BYTES + 1).strip()
    except OSError as error:
        raise InvalidArgument(f"cannot read {path}: {error.strerror}") from error
    if not (0 < len(token) <= MAX_TOKEN_BYTES and token.isascii()):
        raise InvalidArgument(f"{'standard input' if path == '-' else path} holds no ID token")
    return token.decode()


def _request_job_token(provider: LoginProvider) -> str:
    """Return a token from GitHub Actions, which issues one on request."""
    url, bearer = os.environ.get(_GITHUB_URL_VARIABLE), os.environ.get(_GITHUB_TOKEN_VARIABLE)
    if not (url and bearer):
        raise InvalidArgument(
            f"the provider {provider.Name} is for CI jobs, and there is no ID token: in GitHub "
            "Actions, give the job the permission `id-token: write`; elsewhere, put a token for "
            f"the audience {provider.Audience} into {_TOKEN_VARIABLE}"
        )
    url += ("&" if "?" in url else "?") + urlencode({"audience": provider.Audience})
    headers = {"Authorization": f"Bearer {bearer}"}
    return ProviderClient(provider).get(url, _GitHubToken, headers).value
