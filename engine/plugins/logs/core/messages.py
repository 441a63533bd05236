"""The JSON messages of the `LogDriver` protocol."""

from __future__ import annotations

from msgspec import Struct


class LoggerInfo(Struct, frozen=True, kw_only=True):
    """The container that a plugin logs for; `Config` holds the log options."""

    Config: dict[str, str]
    ContainerID: str
    ContainerName: str
    ContainerEntrypoint: str
    ContainerArgs: list[str]
    ContainerImageID: str
    ContainerImageName: str
    ContainerCreated: str
    ContainerEnv: list[str]
    ContainerLabels: dict[str, str]
    LogPath: str = ""
    DaemonName: str = "docker"


class LoggerCapability(Struct, frozen=True):
    """The optional features of a plugin."""

    ReadLogs: bool = False


class LoggerResponse(Struct, frozen=True):
    """The response of any method; only `LogDriver.Capabilities` sets `Cap`."""

    Cap: LoggerCapability = LoggerCapability()
