"""The device flow of RFC 8628: the user confirms a code in a browser on any machine."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Final

from msgspec import Struct

from skep.api.errors import Unauthenticated
from skep.api.oidc.client import ProviderClient, ProviderRefused, ProviderTokens
from skep.api.oidc.code_flow import begin_authorization
from skep.api.oidc.discovery import ProviderUnavailable
from skep.api.types.providers import ProviderMetadata
from skep.client.output.terminal import print_error
from skep.process.printable import sanitize_line

_GRANT_TYPE: Final = "urn:ietf:params:oauth:grant-type:device_code"
_SLOW_DOWN_S: Final = 5
_MAX_WAIT_S: Final = 1800
_MAX_FAILURES_IN_A_ROW: Final = 3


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

    The RFC has neither a nonce nor a proof key, so most providers ignore them. Keycloak can require
    the key. Errors: Unauthenticated, ProviderUnavailable.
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
