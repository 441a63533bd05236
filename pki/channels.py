"""An agent's grpcio channels to managers, with mutual TLS that trusts only the cluster's root."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from pki.certificates import MANAGER_NAME
from transport.core.messages import MESSAGE_LIMIT_BYTES

if TYPE_CHECKING:
    import grpc.aio

# Longer than the default heartbeat period, so that a working session needs no pings.
PING_INTERVAL_S = 6
# A manager needs seconds for the handshakes of a thousand nodes, and an aborted one is wasted work.
CONNECT_TIMEOUT_S = 5

_CLIENT_OPTIONS = (
    ("grpc.max_send_message_length", MESSAGE_LIMIT_BYTES),
    ("grpc.max_receive_message_length", MESSAGE_LIMIT_BYTES),
    ("grpc.keepalive_permit_without_calls", 1),
    ("grpc.http2.max_pings_without_data", 0),
    ("grpc.keepalive_time_ms", PING_INTERVAL_S * 1000),
    # gRPC uses this as TCP_USER_TIMEOUT, which finds a dead host: its kernel acknowledges nothing.
    ("grpc.keepalive_timeout_ms", 2_000),
    # A manager answers pings on its event loop, and is late when it is busy.
    ("grpc.http2.ping_timeout_ms", 60_000),
    ("grpc.enable_http_proxy", 0),
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.min_reconnect_backoff_ms", CONNECT_TIMEOUT_S * 1000),  # in fact the connect timeout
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


def open_channel(address: str, credentials: Credentials) -> grpc.aio.Channel:
    """Return a channel to the manager at host:port; close it after use.

    The peer must be a manager of this cluster: its certificate must chain to a trusted root and
    contain `MANAGER_NAME`, regardless of the address. New credentials require a new channel.
    """
    import grpc.aio  # noqa: PLC0415 - managers do not load grpcio

    channel_credentials = grpc.ssl_channel_credentials(
        credentials.roots, credentials.key, credentials.chain
    )
    return grpc.aio.secure_channel(address, channel_credentials, options=_CLIENT_OPTIONS)
