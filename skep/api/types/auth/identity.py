"""The keys with which the cluster signs identity tokens. Not in Docker's API."""

from __future__ import annotations

from enum import StrEnum

from msgspec import Struct


class SigningKeyState(StrEnum):
    """A key is published in every state, but signs only while it is active."""

    PENDING = "pending"
    ACTIVE = "active"
    RETIRED = "retired"


class SigningKeyStatus(Struct, frozen=True, kw_only=True):
    """The public part of a signing key.

    Until:       when the key is due to leave its state; "" if never.
    HoldReason:  why the activation of a pending key is being delayed.
    """

    ID: str
    State: SigningKeyState
    CreatedAt: str
    Until: str = ""
    HoldReason: str = ""
    PEM: str
    JWK: dict[str, str]
