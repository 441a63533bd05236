"""Add a recipe's health check, start script and load options to a container, given its image."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from skep.api.effective_config import describe_image
from skep.api.first_starts import START_PERIOD_NS
from skep.api.recipes.declared import DeclaredDatabase, list_load_options
from skep.api.script_guard import build_guarded_command
from skep.api.types.containers import ContainerConfig, ContainerCreateRequest, HealthConfig
from skep.process.times import MINUTE_NS, SECOND_NS

# A restart helps neither a busy server nor one that replays its log, so the check is patient.
_INTERVAL_NS: Final = 10 * SECOND_NS
_RETRIES: Final = 12
_START_PERIOD_NS: Final = 24 * 60 * MINUTE_NS


def apply_recipe(
    request: ContainerCreateRequest, database: DeclaredDatabase, image: ContainerConfig
) -> ContainerCreateRequest:
    """Return the request for a database's container. A test of the spec or the image stays."""
    database = replace(database, image=describe_image(image))
    recipe, own = database.recipe, request.Healthcheck or HealthConfig()
    if recipe.health and not own.Test and database.config.health_check is None:
        has_own_period = own.StartPeriod and own.StartPeriod != START_PERIOD_NS
        check = replace(
            own,
            Test=["CMD", *build_guarded_command(database.build_script(recipe.health))],
            Interval=own.Interval or _INTERVAL_NS,
            Retries=own.Retries or _RETRIES,
            StartPeriod=own.StartPeriod if has_own_period else _START_PERIOD_NS,
            StartInterval=own.StartInterval or SECOND_NS,
        )
        request = replace(request, Healthcheck=check)
    if recipe.start and database.sets_passwords:
        script = database.build_script(recipe.start, 'exec "$@"')
        entrypoint = ["sh", "-c", script, "sh", *(image.Entrypoint or ())]
        request = replace(request, Entrypoint=entrypoint, Cmd=request.Cmd or image.Cmd or None)
    return request


def add_image_options(
    request: ContainerCreateRequest, database: DeclaredDatabase, image: ContainerConfig
) -> ContainerCreateRequest:
    """Give a load's script the options with which the image starts its server."""
    return replace(request, Cmd=list_load_options(database.recipe, describe_image(image)) or None)
