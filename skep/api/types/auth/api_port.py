"""The API's TLS port that the cluster manages: the leader's orders, and the nodes' states."""

from __future__ import annotations

import re
from enum import StrEnum
from ipaddress import ip_address
from typing import Final

from msgspec import Struct, field

DEFAULT_API_PORT: Final = 2376
STATUS_PATH: Final = "/cluster/tls"
CA_PATH: Final = "/skep/tls/ca"

_DNS_LABEL: Final = r"(?!-)[a-z0-9-]{1,63}(?<!-)"
# Clients read a name that ends with a number as an address, such as 10.1 for 10.0.0.1.
_DNS_NAME: Final = re.compile(rf"(?:{_DNS_LABEL}\.)*(?![0-9]+$){_DNS_LABEL}")
_MAX_NAME_CHARS: Final = 253


def normalize_server_name(text: str) -> str:
    """Return a host name or an IP address in its canonical form; "" if it is neither."""
    if len(text) > _MAX_NAME_CHARS or not text.isascii() or "%" in text:
        return ""
    try:
        return str(ip_address(text.removeprefix("[").removesuffix("]")))
    except ValueError:
        name = text.lower().removesuffix(".")
        return name if _DNS_NAME.fullmatch(name) else ""


class ApiPortOrder(Struct, frozen=True, kw_only=True):
    """The port that the leader wants a node to serve.

    revision:       changes whenever the node needs another certificate.
    may_store_key:  false for a manager with autolock, whose disk must hold no usable key.
    """

    port: int
    revision: str
    is_manager: bool = False
    has_dashboard: bool = False
    may_store_key: bool = False


class SignedCertificate(Struct, frozen=True, kw_only=True):
    """A node's server certificate and its CA, in PEM.

    withheld_names:  the node's names that the certificate lacks, since other nodes have them.
    """

    certificate: str
    authority: str
    revision: str
    is_manager: bool = False
    names: tuple[str, ...] = ()
    withheld_names: tuple[str, ...] = ()


class ApiPortState(StrEnum):
    """The state of a node's port."""

    SERVING = "serving"
    PENDING = "pending"
    CLOSING = "closing"
    FAILED = "failed"
    OWN_SETTINGS = "own settings"
    OUTDATED = "outdated"
    DOWN = "down"


class ApiPortReport(Struct, frozen=True, kw_only=True):
    """The result of the order that a node has carried out last."""

    order: ApiPortOrder
    state: ApiPortState
    message: str = ""
    names: tuple[str, ...] = ()


class NodeApiPort(Struct, frozen=True, kw_only=True):
    """A node's port.

    Names:    the names in its certificate; clients should prefer the first.
    Message:  why the port does not serve, or a warning about a port that does.
    """

    ID: str
    Hostname: str
    IsManager: bool
    State: ApiPortState
    Names: list[str] = field(default_factory=list)
    Message: str = ""


class ApiPortStatus(Struct, frozen=True, kw_only=True):
    """The settings of the API's TLS port, and the nodes that serve it or should.

    Names:                the further names of all managers.
    ManagerCA, WorkerCA:  in PEM; "" until a node has asked for a certificate.
    Fingerprint:          the SHA-256 of the managers' CA, in hex.
    """

    IsEnabled: bool
    Port: int
    Names: list[str] = field(default_factory=list)
    HasWorkers: bool = False
    HasDashboard: bool = False
    HasPolicy: bool = False
    ManagerCA: str = ""
    WorkerCA: str = ""
    Fingerprint: str = ""
    Nodes: list[NodeApiPort] = field(default_factory=list)
    Warnings: list[str] = field(default_factory=list)
