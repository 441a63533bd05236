"""Versions of the Engine API: the supported range, and the version prefix of paths."""

from __future__ import annotations

import re
from functools import lru_cache
from typing import Any

from skep.api.errors import InvalidArgument

Version = tuple[int, int]

MINIMUM: Version = (1, 24)
CURRENT: Version = (1, 56)

# The Docker release that serves API CURRENT. Clients compare the server's version with Docker's
# releases and reject old servers, so /version and /info report this instead of Skep's version.
DOCKER_RELEASE = "29.8.0"
# The name of the /version component that reports Skep's version.
SKEP_COMPONENT = "Skep"

_VERSION_PREFIX = re.compile(r"/v([0-9]{1,4})(?:\.([0-9]{1,4}))?(?:\.[0-9]{1,4})*(?=/)")

_COMPOSE_V1_USER_AGENT = "docker-compose/1."
_COMPOSE_MAX_VERSION = (1, 44)


class VersionTooOld(InvalidArgument):
    """The client's API version is older than the supported range."""

    def __init__(self, version: Version) -> None:
        super().__init__(
            f"client version {format_version(version)} is too old. Minimum supported API "
            f"version is {format_version(MINIMUM)}, please upgrade your client to a newer "
            "version"
        )


class VersionTooNew(InvalidArgument):
    """The client's API version is newer than the supported range."""

    def __init__(self, version: Version) -> None:
        super().__init__(
            f"client version {format_version(version)} is too new. Maximum supported API "
            f"version is {format_version(CURRENT)}"
        )


def format_version(version: Version) -> str:
    """Format a version as a string, such as `1.56`."""
    return f"{version[0]}.{version[1]}"


@lru_cache(maxsize=32)
def split_version(path: str) -> tuple[Version, str]:
    """Split a path into its API version and the rest. The default is the current version.

    Errors:  VersionTooOld, VersionTooNew.
    """
    match = _VERSION_PREFIX.match(path)
    if match is None:
        return CURRENT, path
    return _parse_version(match[1], match[2]), path[match.end() :]


def _parse_version(major: str, minor: str | None) -> Version:
    version = (int(major), int(minor or 0))
    if version < MINIMUM:
        raise VersionTooOld(version)
    if version > CURRENT:
        raise VersionTooNew(version)
    return version


def get_api_version(request: Any) -> Version:
    """Return the API version of a request (any object with an ASGI `scope`)."""
    version: Version = request.scope["state"].get("api_version", CURRENT)
    return version


def effective_version(version: Version, user_agent: str) -> Version:
    """Return the newest API version whose responses a client understands.

    docker-compose 1 requests the server's newest version, but reads an image's `ContainerConfig`,
    which API 1.45 removed. Without this cap it fails to recreate services, as it does on Docker.
    """
    return (
        min(version, _COMPOSE_MAX_VERSION)
        if user_agent.startswith(_COMPOSE_V1_USER_AGENT)
        else version
    )
