"""The response to GET /cluster/gateway."""

from __future__ import annotations

from msgspec import Struct


class RouteStatus(Struct, frozen=True, kw_only=True):
    """A service's HTTP port, under one host name and path; `Host` is "" if it has none.

    Certificate: `acme`, `secret NAME`, or "" for plain HTTP. ExpiresAt: "" without a certificate.
    """

    Service: str
    Port: int
    Host: str = ""
    Path: str = ""
    IsPreview: bool = False
    Certificate: str = ""
    ExpiresAt: str = ""


class GatewayStatus(Struct, frozen=True, kw_only=True):
    """The cluster's HTTP routes, and a message for each certificate or gateway problem."""

    Routes: list[RouteStatus]
    Problems: list[str]
