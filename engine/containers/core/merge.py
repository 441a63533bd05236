"""Merge the image's configuration into a create request; the request takes precedence."""

from __future__ import annotations

from msgspec import UNSET, UnsetType
from msgspec.structs import replace

from skep.api.effective_config import merge_command
from skep.api.errors import InvalidArgument
from skep.api.types.containers import ContainerConfig, HealthConfig


class NoCommand(InvalidArgument):
    """Neither the image nor the request specifies a command."""

    def __init__(self) -> None:
        super().__init__("no command specified")


def merge(request: ContainerConfig, image: ContainerConfig) -> ContainerConfig:
    """Return the request with its unset fields filled in from the image.

    The image's command is dropped if the request has an entrypoint; the entrypoint [""] clears the
    image's entrypoint. Environment variables of the request override those of the image.
    Errors:  NoCommand.
    """
    entrypoint, command = merge_command(
        request.Entrypoint, request.Cmd, image.Entrypoint, image.Cmd
    )
    if not entrypoint and not command:
        raise NoCommand
    return replace(
        request,
        User=request.User or image.User,
        ExposedPorts={**(image.ExposedPorts or {}), **(request.ExposedPorts or {})} or UNSET,
        Env=merge_env(request.Env or [], image.Env or []),
        Cmd=command,
        Entrypoint=entrypoint,
        Healthcheck=_merge_health(request.Healthcheck, image.Healthcheck),
        Volumes={**(image.Volumes or {}), **(request.Volumes or {})} or None,
        WorkingDir=request.WorkingDir or image.WorkingDir,
        Labels={**(image.Labels or {}), **(request.Labels or {})},
        StopSignal=request.StopSignal or image.StopSignal or UNSET,
        Shell=request.Shell or image.Shell or UNSET,
        OnBuild=UNSET,
    )


def command_line(config: ContainerConfig) -> tuple[str, list[str]]:
    """Return (path, arguments) of a merged configuration."""
    argv = [*(config.Entrypoint or []), *(config.Cmd or [])]
    assert argv, "merge refuses a configuration without a command"
    return argv[0], argv[1:]


def merge_env(own: list[str], inherited: list[str]) -> list[str]:
    """Return `own`, followed by the `inherited` variables that it does not override."""
    names = {variable.partition("=")[0] for variable in own}
    return [*own, *(variable for variable in inherited if variable.partition("=")[0] not in names)]


def _merge_health(
    request: HealthConfig | UnsetType | None, image: HealthConfig | UnsetType | None
) -> HealthConfig | UnsetType | None:
    if not image:
        return request
    if not request:
        return image
    return HealthConfig(
        Test=request.Test or image.Test,
        Interval=request.Interval or image.Interval,
        Timeout=request.Timeout or image.Timeout,
        StartPeriod=request.StartPeriod or image.StartPeriod,
        StartInterval=request.StartInterval or image.StartInterval,
        Retries=request.Retries or image.Retries,
    )
