"""A manager's channels to other managers. They run on the event loop, without grpcio."""

from __future__ import annotations

from pki.certificates import MANAGER_NAME
from pki.channels import Credentials
from pki.ssl_context import build_client_context
from transport.channel import Channel


def open_manager_channel(address: str, credentials: Credentials) -> Channel:
    """Return a channel to the manager at host:port, with the checks of `open_channel`."""
    return Channel(address, build_client_context(credentials), MANAGER_NAME)
