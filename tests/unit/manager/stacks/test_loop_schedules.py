"""A deploy or a rollback that changes a job's schedule starts no run."""

from __future__ import annotations

from skep.api.types.deploys.stacks import DeployState
from tests.unit.manager.orchestrator.core.world import job
from tests.unit.manager.stacks.harness import Shop, service, stack


def build_release(schedule: str):
    return stack(service("report", mode=job(1), labels={"skep.schedule": schedule}))


def test_rollback_makes_up_for_no_time_of_the_former_schedule(shop: Shop) -> None:
    shop.deploy(build_release("* * * * *"))
    shop.wait(70)
    shop.deploy(build_release("@yearly"))
    shop.wait(70)

    assert shop.roll_back() is DeployState.DEPLOYED
    shop.wait(1)
    assert shop.get("report").job.iteration == 1
