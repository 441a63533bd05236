"""Merge an image's settings with a service's into the configuration that its tasks run with.

Only nodes have images. A client sends the settings that it can read with its request for a plan,
and a node reports them for each task of a declared database.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from msgspec import Struct, UnsetType

from skep.api.labels.table.services import HEALTH
from skep.api.mount_targets import clean_target
from skep.api.recipes.recipe import RECIPES
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.containers import ContainerConfig, HealthConfig
from skep.api.types.distribution.image_settings import ImageSettings

_PUBLIC_VARIABLES: Final = frozenset(
    name
    for recipe in RECIPES.values()
    for name in (recipe.path_variable, recipe.log_variable, recipe.version_variable)
)
_PLACEHOLDER: Final = "-"


class EffectiveConfig(Struct, frozen=True, kw_only=True):
    """The settings of a service's containers.

    variables:     the variables that are not empty.
    volumes:       the paths of the service's mounts and of the image's volumes.
    ports:         the ports that the image exposes, such as `80/tcp`.
    health_check:  false if it is turned off, and None if neither side mentions a check.
    is_complete:   the image was read. Otherwise, it may have settings that are missing here.
    """

    entrypoint: tuple[str, ...]
    command: tuple[str, ...]
    variables: Mapping[str, str]
    volumes: tuple[str, ...]
    user: str
    ports: tuple[str, ...]
    health_check: bool | None
    architecture: str
    is_complete: bool

    @property
    def arguments(self) -> tuple[str, ...]:
        """The entrypoint, followed by the command."""
        return *self.entrypoint, *self.command


def compute_effective_config(
    container: ContainerSpec, labels: Mapping[str, str], image: ImageSettings | None
) -> EffectiveConfig:
    """Return the configuration of a service's containers. `image` is None if it cannot be read."""
    image = image or ImageSettings(IsPartial=True)
    entrypoint, command = merge_command(
        container.Command or None, container.Args, [*image.Entrypoint], [*image.Cmd]
    )
    pairs = (entry.partition("=") for entry in (*image.Env, *container.Env))
    variables = {name: value for name, _, value in pairs}
    paths = (*(mount.Target for mount in container.Mounts), *image.Volumes)
    checks = (_is_enabled(container.Healthcheck), HEALTH.is_set(labels) or None, image.HealthCheck)
    return EffectiveConfig(
        entrypoint=tuple(entrypoint or ()),
        command=tuple(command or ()),
        variables={name: value for name, value in variables.items() if value},
        volumes=tuple(dict.fromkeys(map(clean_target, paths))),
        user=container.User or image.User,
        ports=image.ExposedPorts,
        health_check=next((check for check in checks if check is not None), None),
        architecture=image.Architecture,
        is_complete=not image.IsPartial,
    )


def merge_command(
    entrypoint: list[str] | None,
    command: list[str] | None,
    image_entrypoint: list[str] | None,
    image_command: list[str] | None,
) -> tuple[list[str] | None, list[str] | None]:
    """Return a container's entrypoint and command.

    An own entrypoint drops the image's command, and the entrypoint [""] clears the image's.
    """
    if not entrypoint:
        command = command or image_command
        if entrypoint is None:
            entrypoint = image_entrypoint
    return None if entrypoint == [""] else entrypoint, command


def describe_image(config: ContainerConfig, architecture: str = "") -> ImageSettings:
    """Return an image's settings, with only those values of variables that recipes read."""
    return ImageSettings(
        Entrypoint=tuple(config.Entrypoint or ()),
        Cmd=tuple(config.Cmd or ()),
        Env=_hide_values(config.Env or ()),
        Volumes=tuple(config.Volumes or ()),
        User=config.User,
        ExposedPorts=tuple(config.ExposedPorts or ()),
        HealthCheck=_is_enabled(config.Healthcheck),
        Architecture=architecture,
    )


def _hide_values(variables: Sequence[str]) -> tuple[str, ...]:
    return tuple(
        f"{name}={value if name in _PUBLIC_VARIABLES else _PLACEHOLDER}"
        for name, _, value in (variable.partition("=") for variable in variables)
        if name and value
    )


def _is_enabled(check: HealthConfig | UnsetType | None) -> bool | None:
    return check.Test[0] != "NONE" if check and check.Test else None
