"""A web service that depends on a database, and their updates."""

from __future__ import annotations

from msgspec.structs import replace

from manager.state.queries.targets import is_target
from skep.api.types.deploys.stacks import DeployState
from skep.api.types.services import UpdateConfig
from tests.stateful.invariants import image_of
from tests.stateful.specs import with_container
from tests.unit.manager.orchestrator.core.world import replicas
from tests.unit.manager.stacks.harness import service, stack

ONE = replicas(1)
STOP_FIRST = UpdateConfig(Parallelism=1, Order="stop-first")
KEY = ("shop_key",)
START_S = 45


def db(version=1, mode=ONE, update=STOP_FIRST, **options):
    return service("db", f"db:{version}", mode, update=update, **options)


def web(version=1, mode=ONE, needs="db", labels=None, **options):
    labels = {"skep.depends_on": needs, **(labels or {})}
    return service("web", f"web:{version}", mode, labels=labels, **options)


def deploy_first(shop, *services, key=b""):
    """Deploy a stack. From then on, the database starts slowly."""
    assert shop.deploy(stack(*services, key=key)) is DeployState.DEPLOYED
    for agent in shop.agents.values():
        agent.start_times_s.update({"db": START_S, "db:1": START_S, "db:2": START_S})


def list_serving(shop, name):
    tasks = shop.view.tasks.by(service=shop.get(name).id)
    return {image_of(task.spec) for task in tasks if is_target(task)}


def set_image(shop, name, image, **template):
    spec = with_container(shop.get(name).spec, Image=image)
    shop.update(name, replace(spec, TaskTemplate=replace(spec.TaskTemplate, **template)))
