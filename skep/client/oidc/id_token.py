"""Choose a provider and a flow, and get an ID token.

This module also implements the device flow (RFC 8628), in which the user confirms a code in a
browser on any machine.
"""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import nullcontext
from typing import Final
from urllib.parse import urlencode

from msgspec import Struct

from skep.api.errors import InvalidArgument, Unauthenticated
from skep.api.oidc.client import (
    ProviderClient,
    ProviderRefused,
    ProviderTokens,
    begin_authorization,
)
from skep.api.oidc.discovery import MAX_TOKEN_BYTES, ProviderUnavailable, derive_nonce
from skep.api.types.auth.logins import CertificateRequest, IdTokenLoginRequest
from skep.api.types.auth.providers import LoginProvider, ProviderMetadata
from skep.client.oidc.browser import has_browser, run_browser_flow
from skep.client.output.terminal import print_error
from skep.process.printable import sanitize_line

_TOKEN_VARIABLE: Final = "SKEP_ID_TOKEN"  # noqa: S105 - a variable's name
_GITHUB_URL_VARIABLE: Final = "ACTIONS_ID_TOKEN_REQUEST_URL"
_GITHUB_TOKEN_VARIABLE: Final = "ACTIONS_ID_TOKEN_REQUEST_TOKEN"  # noqa: S105 - as above
_JOB_VARIABLES: Final = (_GITHUB_URL_VARIABLE, "GITHUB_ACTIONS", "GITLAB_CI")

_GRANT_TYPE: Final = "urn:ietf:params:oauth:grant-type:device_code"
_SLOW_DOWN_S: Final = 5
_MAX_WAIT_S: Final = 1800
_MAX_FAILURES_IN_A_ROW: Final = 3


class IdTokenOptions(Struct, frozen=True, kw_only=True):
    """The user's login options. Options that are left empty are inferred from the environment.

    flow:           `browser` or `device`.
    last_provider:  the provider of the previous login. It is preferred if several are suitable.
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
    """Get an ID token, and return the login request that redeems it.

    This can block for minutes while the user logs in to the provider.
    """
    is_job = not options.flow and (bool(options.token_file) or is_ci_job())
    provider = _choose_provider(providers, options, is_job=is_job)
    token, has_nonce = _read_token(options.token_file) if is_job else "", False
    access_token = ""
    if not token:
        if not provider.ClientID:
            token = _request_job_token(provider)
        elif is_job and not options.provider:  # CI jobs must fail fast rather than prompt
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
    """Run an interactive flow; return the tokens, and whether the ID token must have the nonce."""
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
    """Read the token from `path` (`-` is stdin), or else from SKEP_ID_TOKEN; "" if unset."""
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


class _DeviceAuthorization(Struct):
    device_code: str
    user_code: str
    expires_in: int
    verification_uri: str = ""
    verification_url: str = ""  # Google's name for the field above
    verification_uri_complete: str = ""
    interval: int = 5


def run_device_flow(
    client: ProviderClient,
    metadata: ProviderMetadata,
    nonce: str,
    sleep: Callable[[float], None] = time.sleep,
) -> ProviderTokens:
    """Show a code, and return the ID token once the user has confirmed the code.

    RFC 8628 defines neither a nonce nor PKCE, so most providers ignore both, but Keycloak can
    require PKCE. Errors: Unauthenticated, ProviderUnavailable.
    """
    parameters, verifier = begin_authorization(client.provider, nonce)
    device = client.post(metadata.device_authorization_endpoint, _DeviceAuthorization, parameters)
    url = device.verification_uri_complete or device.verification_uri or device.verification_url
    print_error(f"To log in, open {sanitize_line(url, 2000)}")
    print_error(f"and enter or confirm the code {sanitize_line(device.user_code)}")

    form = {"grant_type": _GRANT_TYPE, "device_code": device.device_code, "code_verifier": verifier}
    interval_s, remaining_s = max(device.interval, 1), min(device.expires_in, _MAX_WAIT_S)
    failures = 0
    while (remaining_s := remaining_s - interval_s) >= 0:
        sleep(interval_s)
        try:
            return client.request_tokens(metadata, form)
        except ProviderRefused as refusal:
            failures = 0
            if refusal.code == "expired_token":
                break
            if refusal.code == "slow_down":
                interval_s += _SLOW_DOWN_S
            elif refusal.code != "authorization_pending":
                raise
        except ProviderUnavailable:
            failures += 1
            if failures == _MAX_FAILURES_IN_A_ROW:
                raise
            interval_s += _SLOW_DOWN_S
    raise Unauthenticated("the code expired before it was confirmed: run `skep login` again")
