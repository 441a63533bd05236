"""Add a recipe's health check and start script to a container. Only the node knows its image."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from skep.api.first_starts import START_PERIOD_NS
from skep.api.recipes.declared import DeclaredDatabase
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
    recipe, own = database.recipe, request.Healthcheck or HealthConfig()
    if recipe.health and not own.Test and not (image.Healthcheck and image.Healthcheck.Test):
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
