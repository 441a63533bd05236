"""Single sign-on state, which the page stores while the user logs in at the provider.

It needs no signature: the page is OAuth's public client, and the state holds only its own secrets.
"""

from __future__ import annotations

import hmac
from urllib.parse import parse_qsl

from msgspec import Struct

from skep.api.errors import Unauthenticated


class FlowCreateRequest(Struct, frozen=True, rename="pascal"):
    """The body of `POST /dashboard/session/provider`."""

    provider: str


class FlowCreateResponse(Struct, frozen=True, rename={"url": "URL", "flow": "Flow"}):
    """The provider's authorization URL, and a `LoginFlow` in JSON."""

    url: str
    flow: str


class LoginFlow(Struct, frozen=True):
    """The provider name, OAuth state, PKCE verifier, and the secret used to derive the nonce."""

    provider: str
    state: str
    verifier: str
    secret: str


def parse_callback(flow: LoginFlow, query: str) -> dict[str, str]:
    """Return the parameters of a redirect that belongs to the flow. Errors: Unauthenticated."""
    response = dict(parse_qsl(query))
    if not hmac.compare_digest(response.get("state", "").encode(), flow.state.encode()):
        raise Unauthenticated("this address belongs to another login: log in again")
    return response
