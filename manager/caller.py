"""The client of the current gRPC call, which `server/rpc_auth.py` has authenticated."""

from __future__ import annotations

from contextvars import ContextVar

from msgspec import Struct

from skep.pki.certificates import Identity


class CallerCertificate(Struct, frozen=True, gc=False):
    """The client's key, and whether its certificate has expired."""

    key_digest: str
    is_expired: bool


current_caller: ContextVar[Identity] = ContextVar("caller")
current_certificate: ContextVar[CallerCertificate] = ContextVar("certificate")


class Caller(Struct, frozen=True, gc=False):
    """The node that calls a handler. `host` is its address, or "" if a relay hides it."""

    node_id: str
    host: str = ""
    key_digest: str = ""


def caller() -> Identity:
    """Return the identity of the current RPC's client; JOINING_IDENTITY for a joining node."""
    return current_caller.get()
