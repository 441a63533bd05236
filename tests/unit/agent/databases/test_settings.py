"""A task reports the server's last answer on its settings."""

import pytest

from agent.databases.settings import SettingsMonitor
from skep.api.recipes.declared import find_database
from skep.api.recipes.recipe import TRY_AGAIN
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.containers import Mount
from skep.api.types.data.database_settings import SettingsReport
from skep.api.types.data.database_settings import SettingsState as State
from skep.api.types.tasks import TaskSpec
from tests.fakes.clock import FakeClock

JIT = "setting jit\n"


@pytest.mark.parametrize(
    ("answers", "state", "names"),
    [
        ([(TRY_AGAIN, "")], State.PENDING, ()),
        ([(1, JIT)], State.UNKNOWN, ()),
        ([(-1, ""), (0, "")], State.CHECKED, ()),
        ([(0, f"WARNING: setting x y\n{JIT}{JIT}")], State.CHECKED, ("jit",)),
        ([(0, JIT), (TRY_AGAIN, ""), (1, "")], State.CHECKED, ("jit",)),
        ([(TRY_AGAIN, JIT), (TRY_AGAIN, "")], State.PENDING, ("jit",)),
        ([(TRY_AGAIN, JIT), (0, "")], State.CHECKED, ()),
    ],
)
async def test_report_follows_the_answers(answers, state, names):
    remaining = iter(answers)

    async def read_script(_container_id, _script):
        return next(remaining)

    monitor = SettingsMonitor(read_script, FakeClock(), "script")
    for _ in answers:
        await monitor.check("container")

    assert monitor.report == SettingsReport(State=state, Names=names)


@pytest.mark.parametrize(
    ("kind", "arguments", "is_checked"),
    [
        ("postgres", ["-c", "work_mem=8MB"], True),
        ("postgres", ["postgres"], False),
        ("postgres", ["sh", "-c", "A=b postgres"], False),
        ("mariadb", ["--max-connections=50"], False),
    ],
)
def test_only_a_plain_server_with_options_is_checked(kind, arguments, is_checked):
    mounts = [Mount(Type="volume", Source="rows", Target="/var/lib")]
    template = TaskSpec(ContainerSpec=ContainerSpec(Args=arguments, Mounts=mounts))

    assert (
        bool(find_database(template, {"skep.database": kind}).build_settings_check()) == is_checked
    )
