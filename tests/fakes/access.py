"""Principals for tests."""

from __future__ import annotations

from api.access.principal import Principal, PrincipalKind


def user(name: str) -> Principal:
    """Return a Unix user whose name in histories is `name`."""
    return Principal(PrincipalKind.UNIX_USER, name, uid=1000)
