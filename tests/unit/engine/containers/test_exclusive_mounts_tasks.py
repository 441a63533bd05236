"""The engine admits only the permitted writers of a task's data, on every way to a start."""

import asyncio

import pytest
from msgspec.structs import replace

from agent.tasks.core.stray_writers import list_stray_writers
from engine.containers.create import create
from engine.containers.start import restart, start
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.compatibility import NEWEST_LEVEL, CompatibilityLevel
from skep.api.types.containers import ContainerCreateRequest, HostConfig, RestartPolicy
from skep.api.types.data.claims import EXCLUSIVE_LABEL, PRIVATE_LABEL, SINGLE_LABEL
from skep.api.writers import SecondWriter
from tests.fakes.node import Daemon, Machine
from tests.unit.engine.containers.lifecycle import exit_container, run_container

ALWAYS = RestartPolicy(Name="always")
GUARDS = (EXCLUSIVE_LABEL, PRIVATE_LABEL)
MYSQL = "pg:/var/lib/mysql"


@pytest.fixture
async def daemon():
    daemon = Daemon(Machine())
    await daemon.boot()
    yield daemon
    await daemon.kill()


async def create_task(daemon, name, bind="pg:/data", guards=GUARDS, command="serve", **options):
    service = name.partition(".")[0]
    labels = {"com.docker.swarm.task": "", "com.docker.swarm.service.name": service}
    request = ContainerCreateRequest(
        Image="busybox",
        Cmd=command.split(),
        Labels=labels | dict.fromkeys(guards, bind.partition(":")[0]),
        HostConfig=HostConfig(Binds=[bind], **options),
    )
    stack = service.partition("_")[0]
    created = await create(
        daemon.env, request, name, is_task=True, task_stack=stack, admission=UNRESTRICTED
    )
    return created.Id


async def try_start(daemon, container_id):
    try:
        await start(daemon.env, container_id, is_agent=True)
    except SecondWriter:
        return False
    return True


async def run_task(daemon, *arguments, **options):
    container_id = await create_task(daemon, *arguments, **options)
    await start(daemon.env, container_id, is_agent=True)
    return container_id


def list_running(daemon):
    return [record.name for record in daemon.store.all() if record.state.is_running]


CASES = {
    "replacement": (("a_db.1",), ("a_db.2",), False),
    "other stack": (("a_db.1",), ("b_web.1", "pg:/x", (), "other"), False),
    "reader": (("a_db.1",), ("b_web.1", "pg:/x:ro", ()), True),
    "worker": (("a_web.1",), ("a_worker.1",), True),
    "scaled up": (("a_web.1",), ("a_web.2", "pg:/data", [PRIVATE_LABEL]), True),
    "staging volume": (("a_db.1", MYSQL), ("a_db.2", "staged:/var/lib/mysql", ()), True),
    "nested folder": (("a_db.1", "/srv/a:/data"), ("b_db.1", "/srv/a/b:/data"), False),
    "sibling folder": (("a_db.1", "/srv/a:/data"), ("b_db.1", "/srv/ab:/data"), True),
    "system folder": (("a_db.1", "/etc/a:/data"), ("b_agent.1", "/etc:/host", ()), True),
    "two servers": (
        ("a_db.1", MYSQL, GUARDS, "mysqld"),
        ("a_copy.1", MYSQL, GUARDS, "mysqld --verbose"),
        False,
    ),
    "sidecar": (("a_db.1", MYSQL, GUARDS, "mysqld"), ("a_backup.1", MYSQL), True),
    "uploads of 0.4.0": (("a_web.1", "up:/up", GUARDS[:1]), ("b_web.1", "up:/up", ()), True),
    "database of 0.4.0": (("a_db.1", MYSQL, GUARDS[:1]), ("b_db.1", MYSQL, ()), False),
}


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize("case", CASES)
async def test_only_a_permitted_task_starts_beside_another(daemon, case, order):
    *tasks, is_permitted = CASES[case]
    first, second = tasks[::order]
    await run_task(daemon, *first)

    assert await try_start(daemon, await create_task(daemon, *second)) == is_permitted


@pytest.mark.parametrize("case", CASES)
async def test_older_level_permits_a_second_database_server(daemon, case):
    daemon.env.settings.compatibility_level = CompatibilityLevel.V0_4
    first, second, is_permitted = CASES[case]
    await run_task(daemon, *first)

    has_started = await try_start(daemon, await create_task(daemon, *second))

    assert has_started == (is_permitted or case in ("two servers", "database of 0.4.0"))


@pytest.mark.parametrize("guard", [SINGLE_LABEL, EXCLUSIVE_LABEL])
async def test_older_level_permits_a_second_server_outside_the_swarm(daemon, guard):
    await run_task(daemon, "a_db.1", MYSQL, [guard], "mysqld")
    request = ContainerCreateRequest(
        Image="busybox", Cmd=["mysqld", "--datadir=other"], HostConfig=HostConfig(Binds=[MYSQL])
    )
    created = await create(daemon.env, request, "other", admission=UNRESTRICTED)
    assert not await try_start(daemon, created.Id)
    level = daemon.env.settings.compatibility_level = CompatibilityLevel.V0_4

    assert await try_start(daemon, created.Id)
    assert list_stray_writers(daemon.store.writers, (), level) == []


@pytest.mark.parametrize("command", [start, restart])
async def test_older_level_starts_an_ended_task_but_not_beside_its_replacement(daemon, command):
    daemon.env.settings.compatibility_level = CompatibilityLevel.V0_4
    await exit_container(daemon, await run_task(daemon, "a_db.1"))
    replacement = await run_task(daemon, "a_db.2")
    with pytest.raises(SecondWriter):
        await command(daemon.env, "a_db.1")
    await exit_container(daemon, replacement)

    await command(daemon.env, "a_db.1")

    assert list_running(daemon) == ["a_db.1"]


async def test_exactly_one_of_racing_starts_passes(daemon):
    ids = [await create_task(daemon, f"{stack}_db.1") for stack in "abc"]

    results = await asyncio.gather(*(try_start(daemon, id_) for id_ in ids))

    assert (sum(results), len(list_running(daemon))) == (1, 1)


async def test_refused_task_starts_once_the_writer_has_ended(daemon):
    first, second = await run_task(daemon, "a_db.1"), await create_task(daemon, "b_db.1")
    assert not await try_start(daemon, second)

    await exit_container(daemon, first)

    assert await try_start(daemon, second)


@pytest.mark.parametrize("options", [{"VolumesFrom": ["a_db.1"]}, {"Binds": ["/srv:/all"]}])
async def test_server_outside_the_swarm_is_refused_through_an_indirect_mount(daemon, options):
    await run_task(daemon, "a_db.1", "/srv/a:/data")

    with pytest.raises(SecondWriter, match="the folder /srv/a allows one writer"):
        await run_container(daemon, HostConfig(RestartPolicy=ALWAYS, **options))


async def test_no_command_restart_policy_or_boot_revives_an_ended_task(daemon):
    await exit_container(daemon, await run_task(daemon, "a_db.1", RestartPolicy=ALWAYS))
    for command in (start, restart):
        with pytest.raises(SecondWriter, match="docker service update --force a_db"):
            await command(daemon.env, "a_db.1")
    assert list_running(daemon) == []
    await daemon.kill()

    rebooted = Daemon(daemon.machine)
    await rebooted.boot()
    await rebooted.env.tracker.drain("boot:", 10)

    assert list_running(rebooted) == []
    await rebooted.kill()


async def test_new_daemon_reports_stray_writers_and_stops_none(daemon):
    ended_id = await run_task(daemon, "a_db.1", guards=())
    await run_task(daemon, "a_db.2")
    for name in ("shell", "server"):
        await run_container(daemon, HostConfig(Binds=["pg:/data"]), name)
    server = daemon.store.resolve("server")
    host_config = replace(server.host_config, RestartPolicy=ALWAYS)
    await daemon.store.put(replace(server, host_config=host_config))
    await daemon.kill()

    upgraded = Daemon(daemon.machine)
    await upgraded.boot()

    problems = list_stray_writers(upgraded.store.writers, {ended_id}, NEWEST_LEVEL)
    assert [problem.message.split()[2] for problem in problems] == ["a_db.1", "server"]
    assert len(list_running(upgraded)) == 4
    await upgraded.kill()
