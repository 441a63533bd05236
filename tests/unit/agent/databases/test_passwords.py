"""Only the server's acceptance clears a task's problem, and only lasting failures are a refusal."""

import pytest

from agent.databases.passwords import PasswordSetter
from engine.containers.core.health import NO_EXIT_CODE
from skep.api.recipes.declared import find_database
from skep.api.recipes.recipe import TRY_AGAIN
from skep.api.types.tasks import PASSWORD_PENDING, PASSWORD_REFUSED, TaskSpec
from tests.fakes.clock import FakeClock


@pytest.mark.parametrize(
    ("exit_codes", "problem"),
    [
        ([], PASSWORD_PENDING),
        ([TRY_AGAIN] * 9, PASSWORD_PENDING),
        ([1, 1, 1, TRY_AGAIN, 1], PASSWORD_PENDING),
        ([NO_EXIT_CODE] * 9, PASSWORD_PENDING),
        ([NO_EXIT_CODE, 1, 2, 1, 1], PASSWORD_REFUSED),
        ([1, 1, 1, 1, 0], ""),
    ],
)
async def test_problem_follows_the_exit_codes(exit_codes, problem):
    remaining = iter(exit_codes)

    async def run_script(_container_id, _script):
        return next(remaining), ""

    database = find_database(TaskSpec(), {"skep.database": "postgres"})
    setter = PasswordSetter(run_script, FakeClock(), database)
    for _ in exit_codes:
        await setter.attempt("container")

    assert setter.problem == problem
