"""Channels between managers, and from a node to its local manager. They do not use grpcio."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TypeAlias

from skep.pki.certificates import MANAGER_NAME
from skep.pki.channels import SESSION_PING_INTERVAL_S, Credentials
from skep.pki.ssl_context import build_client_context
from skep.transport.channel import Channel

OpenChannel: TypeAlias = Callable[[str], Channel]
PrepareChannels: TypeAlias = Callable[[Credentials, Sequence[str]], OpenChannel]


def prepare_manager_channels(credentials: Credentials, protocols: Sequence[str]) -> OpenChannel:
    """Return a function that opens channels, which share a TLS context and offer `protocols`."""
    context = build_client_context(credentials, protocols)
    return lambda address: Channel(address, context, MANAGER_NAME)


def open_manager_channel(
    address: str, credentials: Credentials, prepare: PrepareChannels = prepare_manager_channels
) -> Channel:
    """Return a channel to the manager at host:port, with the checks of `open_channel`."""
    return prepare(credentials, ())(address)


def open_local_session_channel(address: str, credentials: Credentials) -> Channel:
    """Return a channel for a node's session with its own manager."""
    context = build_client_context(credentials)
    return Channel(address, context, MANAGER_NAME, SESSION_PING_INTERVAL_S)
