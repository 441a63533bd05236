"""The dashboard's streaming protocol over WebSockets.

The server sends the status as a text message, then the body as binary messages. The browser's
binary messages carry exec input. A page cannot read the response to a failed handshake, so only
cross-origin handshakes are rejected. Other errors, including 401, are sent in the status message.
"""

from __future__ import annotations

from typing import Final

import msgspec

from skep.api.errors import InvalidArgument
from skep.dashboard.core.guards import RequestHeaders

SUBPROTOCOL: Final = "skep"
EXEC_START_BODY: Final = b'{"Tty":true}'
CLOSE_COMPLETE: Final = 1000
CLOSE_BROKEN: Final = 1011


def is_websocket(headers: RequestHeaders) -> bool:
    """Return whether a request asks for a WebSocket."""
    return headers.get("upgrade", "").lower() == "websocket"


def list_subprotocols(headers: RequestHeaders) -> list[str]:
    """Return the subprotocols that a handshake offers."""
    return headers.get("sec-websocket-protocol", "").replace(",", " ").split()


def check_subprotocol(headers: RequestHeaders) -> None:
    """Refuse a handshake that does not offer this protocol. Errors: InvalidArgument."""
    if SUBPROTOCOL not in list_subprotocols(headers):
        raise InvalidArgument(f"the WebSocket must offer the subprotocol {SUBPROTOCOL}")


def encode_status(status: int, message: str = "") -> str:
    """Encode the status message that starts every stream."""
    fields = {"Status": status, "message": message} if message else {"Status": status}
    return msgspec.json.encode(fields).decode()
