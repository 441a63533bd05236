"""A run of a scheduled job has one attempt, unless the job asks for more."""

import pytest

from manager.services.create import create_service
from skep.api.compatibility import CompatibilityLevel
from skep.api.types.services import ReplicatedJob, ServiceMode
from skep.api.types.tasks import RestartPolicy
from tests.unit.manager.stacks.harness import BROKEN, service, stack


def build_job(**options):
    mode = ServiceMode(ReplicatedJob=ReplicatedJob(MaxConcurrent=1, TotalCompletions=1))
    return service("job", BROKEN, mode, labels={"skep.schedule": "* * * * *"}, **options)


@pytest.mark.parametrize(
    ("policy", "attempts"), [(None, 1), (RestartPolicy(Condition="on-failure", MaxAttempts=2), 3)]
)
def test_failed_run_has_its_attempts_and_the_next_run_starts(shop, policy, attempts):
    shop.set_level(CompatibilityLevel.V0_5)
    spec = stack(build_job(restart=policy))
    shop.deploy(spec)

    runs = {}
    for _ in range(160):
        shop.wait(1)
        for task in shop.view.tasks.by(service=shop.get("job").id):
            runs.setdefault(task.job_iteration, set()).add(task.id)

    assert [len(task_ids) for task_ids in runs.values()][:2] == [attempts, attempts]
    assert shop.start(spec).IsUnchanged


@pytest.mark.parametrize(
    ("level", "policy"), [("0.4.0", None), ("0.5.0", RestartPolicy(Condition="none"))]
)
def test_job_of_docker_keeps_the_default_of_its_creation(shop, level, policy):
    shop.set_level(CompatibilityLevel(level))
    shop.call(create_service(shop.env, build_job()))
    shop.set_level(CompatibilityLevel.V0_5)

    shop.update("job", build_job())

    assert shop.get("job").spec.TaskTemplate.RestartPolicy == policy
