"""Only a service that keeps running can show that a version has failed."""

from contextlib import closing

from manager.secrets.core.failed_versions import find_service_that_failed
from skep.api.types.tasks import TaskState
from tests.unit.manager.orchestrator.core.world import job
from tests.unit.manager.stacks.harness import Shop, service, stack


def test_job_that_ends_sooner_than_before_has_not_failed():
    migrate = service("migrate", "migration", job(1), secrets=("shop_key",))
    with closing(Shop()) as shop:
        for key, run_s in ((b"1", 30), (b"2", 1)):
            for agent in shop.agents.values():
                agent.planned_exits["migration"] = run_s, TaskState.COMPLETE
            shop.deploy(stack(migrate, service("web", key.decode()), key=key))
        version_id = shop.view.secrets.find(name="shop_key").id

        failed = shop.call(
            shop.env.store.dry_run(lambda tx: find_service_that_failed(tx, version_id))
        )

        assert (shop.view.tasks.count(content=version_id), failed) == (1, None)
