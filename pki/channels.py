"""gRPC channels to managers, with mutual TLS that trusts only the cluster's root CA."""

from __future__ import annotations

from dataclasses import dataclass, field

import grpc
import grpc.aio

from pki.certificates import MANAGER_NAME

MESSAGE_LIMIT_BYTES = 4 << 20  # larger data is split
# HTTP/2 keepalive pings detect dead peers. gRPC answers them in C, even while Python is busy.
# Managers ping once a second, gRPC's maximum rate, with a short timeout: a node wrongly considered
# dead still has a grace period to reconnect, whereas slow detection delays the rescheduling of a
# dead node's tasks.
_SERVER_PING_MS = 1_000
_SERVER_PING_TIMEOUT_MS = 1_200
_CLIENT_PING_MS = 2_000
_CLIENT_PING_TIMEOUT_MS = 2_000

_COMMON_OPTIONS: tuple[tuple[str, int], ...] = (
    ("grpc.max_send_message_length", MESSAGE_LIMIT_BYTES),
    ("grpc.max_receive_message_length", MESSAGE_LIMIT_BYTES),
    ("grpc.keepalive_permit_without_calls", 1),
    ("grpc.http2.max_pings_without_data", 0),
)
SERVER_OPTIONS = (
    *_COMMON_OPTIONS,
    ("grpc.keepalive_timeout_ms", _SERVER_PING_TIMEOUT_MS),
    # Without this option, gRPC waits for a minute regardless of keepalive_timeout_ms.
    ("grpc.http2.ping_timeout_ms", _SERVER_PING_TIMEOUT_MS),
    ("grpc.keepalive_time_ms", _SERVER_PING_MS),
    ("grpc.http2.min_ping_interval_without_data_ms", _CLIENT_PING_MS // 2),
    # Leave grpc.tsi.max_frame_size alone. With 4 KiB, which saves memory, gRPC 1.85 breaks a busy
    # connection about once per gigabyte that the manager sends (TSI_DATA_CORRUPTED).
    ("grpc.so_reuseport", 0),  # a second manager on the port must fail, not share it
)
"""Options for all of the managers' servers; they allow the clients' pings."""
_CLIENT_OPTIONS = (
    *_COMMON_OPTIONS,
    ("grpc.keepalive_timeout_ms", _CLIENT_PING_TIMEOUT_MS),
    ("grpc.http2.ping_timeout_ms", _CLIENT_PING_TIMEOUT_MS),
    ("grpc.keepalive_time_ms", _CLIENT_PING_MS),
    ("grpc.enable_http_proxy", 0),
    ("grpc.initial_reconnect_backoff_ms", 100),
    # Also the minimum connect timeout. A manager needs seconds for the handshakes of a thousand new
    # nodes, and a handshake that the client aborts is wasted work.
    ("grpc.min_reconnect_backoff_ms", 2_000),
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
    channel_credentials = grpc.ssl_channel_credentials(
        credentials.roots, credentials.key, credentials.chain
    )
    return grpc.aio.secure_channel(address, channel_credentials, options=_CLIENT_OPTIONS)
