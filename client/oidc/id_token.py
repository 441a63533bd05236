"""Choose a provider and a flow, and get an ID token."""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from contextlib import nullcontext
from typing import Final
from urllib.parse import urlencode

from msgspec import Struct

from api.errors import InvalidArgument
from api.oidc import MAX_TOKEN_BYTES, ProviderUnavailable, derive_nonce
from api.types.providers import IdTokenLogin, LoginProvider
from client.oidc.browser import has_browser, run_browser_flow
from client.oidc.device import run_device_flow
from client.oidc.http import ProviderClient

_TOKEN_VARIABLE: Final = "SKEP_ID_TOKEN"  # noqa: S105 - a variable's name
_GITHUB_URL_VARIABLE: Final = "ACTIONS_ID_TOKEN_REQUEST_URL"
_GITHUB_TOKEN_VARIABLE: Final = "ACTIONS_ID_TOKEN_REQUEST_TOKEN"  # noqa: S105 - as above
_JOB_VARIABLES: Final = (_GITHUB_URL_VARIABLE, "GITHUB_ACTIONS", "GITLAB_CI")


class IdTokenOptions(Struct, frozen=True, kw_only=True):
    """The user's choices; "" leaves one to the environment. `flow` is `browser` or `device`."""

    provider: str = ""
    flow: str = ""
    token_file: str = ""


class _GitHubToken(Struct):
    value: str


def prepare_login(
    providers: Sequence[LoginProvider], options: IdTokenOptions, csr: str
) -> IdTokenLogin:
    """Get an ID token, which may take the user minutes; return the request that redeems it."""
    token = "" if options.flow else _read_token(options.token_file)
    is_job = not options.flow and bool(token or any(map(os.environ.get, _JOB_VARIABLES)))
    provider = _choose_provider(providers, options.provider, is_job=is_job)
    if token or not provider.ClientID:
        token = token or _request_job_token(provider)
        return IdTokenLogin(Provider=provider.Name, IDToken=token, CSR=csr)
    if is_job and not options.provider:  # a job must fail at once, not wait for a person
        raise InvalidArgument("the access policy has no provider for CI jobs")

    client = ProviderClient(provider)
    metadata = client.discover()
    has_device_flow = bool(metadata.device_authorization_endpoint)
    if options.flow == "device" and not has_device_flow:
        raise ProviderUnavailable(provider.Name, "it has no device flow: use --flow browser")
    default_flow = "device" if has_device_flow and not has_browser() else "browser"
    uses_browser = (options.flow or default_flow) == "browser"
    run_flow = run_browser_flow if uses_browser else run_device_flow
    token = run_flow(client, metadata, derive_nonce(csr))
    return IdTokenLogin(Provider=provider.Name, IDToken=token, CSR=csr, HasNonce=uses_browser)


def _choose_provider(
    providers: Sequence[LoginProvider], name: str, *, is_job: bool
) -> LoginProvider:
    if not providers:
        raise InvalidArgument(
            "the access policy has no provider: ask an administrator for a one-time token"
        )
    if name:
        candidates = [provider for provider in providers if provider.Name == name]
    else:
        candidates = [p for p in providers if bool(p.Audience) == is_job] or list(providers)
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
