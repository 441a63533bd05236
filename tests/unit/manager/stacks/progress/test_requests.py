"""The check of a stack's requests waits for the effects of a job."""

import pytest
from msgspec.structs import replace

from manager.raft.leadership import ApiRequest
from manager.routing.local_call import serve_local
from manager.stacks.status import inspect_errors
from skep.api.types.deploys.stacks import DeployState
from tests.fakes.manager_app import create_test_app
from tests.unit.manager.orchestrator.core.world import job
from tests.unit.manager.stacks.harness import CANARY, service, stack


def is_undecided(shop):
    shop.leader.verdicts.last_request_ns[shop.get("web").id] = shop.env.store.now_ns()
    return inspect_errors(shop.env, "shop").IsUndecided


@pytest.mark.parametrize(
    ("labels", "state"), [(CANARY, DeployState.PAUSED), ({}, DeployState.DEPLOYED)]
)
def test_later_job_prolongs_the_check_at_a_pause_but_not_after_the_end(shop, labels, state):
    for image in ("v1", "v2"):
        shop.deploy(stack(service("migrate", "m1", job(1)), service("web", image, labels=labels)))
    shop.wait(60)
    spec = shop.get("migrate").spec

    shop.update("migrate", replace(spec, TaskTemplate=replace(spec.TaskTemplate, ForceUpdate=1)))

    shop.wait(15)
    assert (shop.revision.State, is_undecided(shop)) == (state, state is DeployState.PAUSED)
    shop.wait(30)
    assert not is_undecided(shop)


@pytest.mark.parametrize(("name", "status"), [("shop", 200), ("other", 404)])
def test_errors_are_found_only_for_an_existing_stack(shop, name, status):
    shop.deploy(stack(service("web")))
    request = ApiRequest("GET", f"/stacks/{name}/errors", b"", (), b"")

    assert shop.call(serve_local(create_test_app(shop.env), request)).status == status
