"""Sample releases of a stack, and the errors that their tasks report."""

from __future__ import annotations

from manager.reporting.traffic_verdicts import ERROR_RATE, TrafficProblem
from skep.api.types.deploys.plan_notes import PlanNote
from skep.api.types.deploys.stacks import StackSpec
from skep.api.types.monitoring.overview import FindingLevel
from tests.stateful.invariants import live_tasks
from tests.unit.manager.orchestrator.core.world import job, replicas
from tests.unit.manager.stacks.built import built, volume
from tests.unit.manager.stacks.harness import CANARY, Shop, service, stack

NOTE = PlanNote(Kind="test", Object="service shop_web", Message="a guess", Remedy="confirm it")
KEY = ("shop_key",)
ONE = replicas(1)
WATCHED = {"skep.auto-rollback": "5m"}


def release(number, owner="web", path="/app/static"):
    labels = {"skep.from-image": owner} if owner else {}
    return stack(
        built("web", number, volume("shop_static", path, labels)),
        built("nginx", 9, volume("shop_static", "/srv", labels)),
        service("other"),
    )


def build_tested_release(image: str, smoke_image: str):
    web = service("web", image, labels={**CANARY, "skep.rollout.smoke": "smoke"})
    return stack(service("smoke", smoke_image, job(1)), web)


def needs(dependencies: str) -> dict[str, str]:
    return {"skep.depends_on": dependencies}


def app(image: str, *, migration: str = "", db: str = "db1", key: bytes = b"1") -> StackSpec:
    """Return the usual stack: db <- migrate <- web, worker."""
    return stack(
        service("db", db, ONE),
        service("migrate", migration or image, job(1), labels=needs("db"), secrets=KEY),
        service("web", image, labels=needs("db,migrate:complete"), secrets=KEY),
        service("worker", image, ONE, labels=needs("migrate:complete")),
        key=key,
    )


def report_errors(
    shop: Shop,
    seconds: int,
    *,
    started_ns=0,
    recovered_ns=0,
    name="web",
    task_id="",
    reason=ERROR_RATE,
) -> None:
    """Let time pass, while the leader finds that a service's requests fail."""
    started_ns, stored = started_ns or shop.clock.now_ns(), shop.get(name)
    for _ in range(seconds):
        problem = TrafficProblem(
            reason=reason,
            level=FindingLevel.ERROR,
            started_ns=started_ns,
            last_ns=shop.clock.now_ns(),
            recovered_ns=recovered_ns,
            message="20 % of requests fail",
            task_id=task_id or live_tasks(shop.view, stored)[0].id,
        )
        shop.leader.verdicts.put(stored.id, [problem], frozenset({ERROR_RATE}))
        shop.wait(1)
