"""The settings that an image gives its containers. Not in Docker's API."""

from __future__ import annotations

from msgspec import Struct


class ImageSettings(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The part of an image's configuration on which Skep decides.

    Env:          `NAME=VALUE`, with a placeholder for each value that may be private.
    HealthCheck:  false for `HEALTHCHECK NONE`, and null without the instruction.
    Base:         the image on which its Dockerfile builds, if only that was read.
    IsPartial:    only a Dockerfile was read, so its base may have further settings.
    """

    Entrypoint: tuple[str, ...] = ()
    Cmd: tuple[str, ...] = ()
    Env: tuple[str, ...] = ()
    Volumes: tuple[str, ...] = ()
    User: str = ""
    ExposedPorts: tuple[str, ...] = ()
    HealthCheck: bool | None = None
    Architecture: str = ""
    IsPartial: bool = False
    Base: str = ""
