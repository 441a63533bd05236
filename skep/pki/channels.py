"""An agent's grpcio channels to managers, with mutual TLS that trusts only the cluster's root."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from skep.pki.certificates import MANAGER_NAME
from skep.transport.core.messages import MESSAGE_LIMIT_BYTES
from skep.transport.core.metadata import RELAYED_USER_AGENT

if TYPE_CHECKING:
    import grpc.aio

SESSION_PING_INTERVAL_S = 60
"""Longer than a large cluster's heartbeat period, since heartbeats already detect a dead host."""
# A manager takes seconds to complete a thousand nodes' handshakes. Timing out sooner would waste
# that work.
CONNECT_TIMEOUT_S = 5
RELAYED_SCHEME = "unix-abstract:"
"""The prefix of an address that is relayed to the leader through a follower."""

_SESSION_OPTIONS = (
    ("grpc.keepalive_time_ms", SESSION_PING_INTERVAL_S * 1000),
    # To adapt its window, grpcio follows each message with a ping, which doubles the cost of a
    # heartbeat for the leader. A session has a fixed window instead.
    ("grpc.http2.bdp_probe", 0),
    ("grpc.http2.lookahead_bytes", 1 << 20),
)
# TCP_USER_TIMEOUT also applies while the peer's receive buffer is full. An upload fills that buffer
# whenever the manager stalls, so uploads use the longer timeout that applies between managers.
_UPLOAD_OPTIONS = (("grpc.keepalive_timeout_ms", 20_000),)
_CLIENT_OPTIONS = (
    ("grpc.max_send_message_length", MESSAGE_LIMIT_BYTES),
    ("grpc.max_receive_message_length", MESSAGE_LIMIT_BYTES),
    ("grpc.keepalive_permit_without_calls", 1),
    ("grpc.keepalive_time_ms", 6_000),
    ("grpc.http2.max_pings_without_data", 0),
    # gRPC uses this as TCP_USER_TIMEOUT, which detects a dead host by its missing ACKs.
    ("grpc.keepalive_timeout_ms", 2_000),
    # A manager acknowledges pings on its event loop, so allow for long delays when it is busy.
    ("grpc.http2.ping_timeout_ms", 60_000),
    ("grpc.enable_http_proxy", 0),
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.min_reconnect_backoff_ms", CONNECT_TIMEOUT_S * 1000),  # acts as the connect timeout
    ("grpc.max_reconnect_backoff_ms", 2_000),
    ("grpc.use_local_subchannel_pool", 1),  # channels never share a connection
    ("grpc.ssl_target_name_override", MANAGER_NAME),
)


@dataclass(frozen=True, slots=True)
class Credentials:
    """A peer's certificate chain (leaf first), key and trusted roots, in PEM.

    `repr` hides the key.
    """

    roots: bytes = field(repr=False)
    chain: bytes = field(repr=False)
    key: bytes = field(repr=False)


def open_channel(
    address: str, credentials: Credentials, overrides: Iterable[tuple[str, int]] = ()
) -> grpc.aio.Channel:
    """Return a channel to the manager at host:port; close it after use.

    The peer must be a manager of this cluster: its certificate must chain to a trusted root and
    contain `MANAGER_NAME`, regardless of the address. New credentials require a new channel.
    On an event loop, await `import_library("grpc.aio")` first.
    """
    import grpc.aio  # noqa: PLC0415 - neither a manager nor the leader's own agent needs it

    channel_credentials = grpc.ssl_channel_credentials(
        credentials.roots, credentials.key, credentials.chain
    )
    options = list(dict((*_CLIENT_OPTIONS, *overrides)).items())
    if address.startswith(RELAYED_SCHEME):
        options.append(("grpc.primary_user_agent", RELAYED_USER_AGENT))
    return grpc.aio.secure_channel(address, channel_credentials, options=options)


def open_upload_channel(address: str, credentials: Credentials) -> grpc.aio.Channel:
    """Return a channel for bulk data, with a timeout that tolerates a stalled manager."""
    return open_channel(address, credentials, _UPLOAD_OPTIONS)


def open_session_channel(address: str, credentials: Credentials) -> grpc.aio.Channel:
    """Return a channel for a session with the dispatcher, whose heartbeats replace pings."""
    return open_channel(address, credentials, _SESSION_OPTIONS)
