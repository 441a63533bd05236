"""The OpenID Connect providers through which users and CI jobs log in."""

from __future__ import annotations

from msgspec import Struct


class Provider(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A provider. Its name is the prefix of its users and groups, as in `corp:ops`."""

    Name: str
    Issuer: str
