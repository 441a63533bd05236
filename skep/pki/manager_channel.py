"""Channels between managers, and from a node to its local manager. They do not use grpcio."""

from __future__ import annotations

from skep.pki.certificates import MANAGER_NAME
from skep.pki.channels import SESSION_PING_INTERVAL_S, Credentials
from skep.pki.ssl_context import build_client_context
from skep.transport.channel import Channel


def open_manager_channel(address: str, credentials: Credentials) -> Channel:
    """Return a channel to the manager at host:port, with the checks of `open_channel`."""
    return Channel(address, build_client_context(credentials), MANAGER_NAME)


def open_local_session_channel(address: str, credentials: Credentials) -> Channel:
    """Return a channel for a node's session with its own manager."""
    context = build_client_context(credentials)
    return Channel(address, context, MANAGER_NAME, SESSION_PING_INTERVAL_S)
