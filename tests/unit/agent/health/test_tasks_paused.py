"""Tasks whose container is paused."""

from msgspec.structs import replace

from agent.health.tasks import check_paused_tasks
from engine.containers.commit import _pause_during_commit
from engine.containers.pause import pause, unpause
from tests.unit.engine.containers.conftest import daemon
from tests.unit.engine.containers.lifecycle import run_container

__all__ = ["daemon"]


async def run_task(daemon):
    record = daemon.store.get(await run_container(daemon, name="web.1.t1"))
    config = replace(record.config, Labels={"com.docker.swarm.task": ""})
    await daemon.store.put(replace(record, config=config))
    return record.id


async def test_paused_task_is_named_until_it_is_unpaused(daemon):
    container_id = await run_task(daemon)
    await pause(daemon.env, container_id)
    await pause(daemon.env, await run_container(daemon, name="standalone"))

    (problem,) = await check_paused_tasks(daemon.env)
    await unpause(daemon.env, container_id)

    assert (problem.reason, problem.is_error) == ("task-paused", True)
    assert "`docker unpause web.1.t1`" in problem.message
    assert await check_paused_tasks(daemon.env) == []


async def test_commit_is_named_only_if_it_pauses_a_task_for_long(daemon):
    env, container_id = daemon.env, await run_task(daemon)

    async with _pause_during_commit(env, env.store.get(container_id), should_pause=True):
        assert await check_paused_tasks(env) == []
        env.tracker.get_or_create(container_id).commit_started_s -= 5
        (problem,) = await check_paused_tasks(env)
    await pause(env, container_id)

    assert problem.message.startswith("`docker commit` has paused task web.1.t1")
    assert "docker unpause" in (await check_paused_tasks(env))[0].message
