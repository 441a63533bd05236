"""One row in the table is enough for a new source of secrets."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator

import pytest
from msgspec.structs import replace

from manager.monitoring.summaries.secrets import summarize_secrets
from manager.reporting.finding import FindingSubject
from manager.reporting.search import SummaryQuery
from manager.secrets import sources
from manager.secrets.findings import iter_secret_checks
from manager.secrets.kinds import SECRET
from manager.secrets.queries import list_history
from manager.secrets.rotate import rotate_secret_or_config
from manager.secrets.sources import SecretSource, SourceLoopEnv
from manager.services.create import create_service
from manager.state.core.query import View
from manager.state.objects.secret import Secret, SyncProblem
from skep.api.access.principal import SYSTEM
from skep.api.cluster_errors import InvalidSpec
from skep.api.errors import InvalidArgument
from skep.api.types.deploys.contents import Cause
from skep.api.types.monitoring.overview import Finding, FindingLevel
from skep.api.types.objects import Driver
from skep.api.types.secrets import SecretSpec
from skep.api.types.tasks import TaskState
from tests.stateful.generated import deploy, with_secret
from tests.stateful.invariants import live_tasks
from tests.stateful.specs import content_values
from tests.unit.manager.orchestrator.core.world import replicas, spec
from tests.unit.manager.stacks.harness import Shop

_SPEC = SecretSpec(Name="key", Driver=Driver("notebook", {"page": "1"}))
_OUTAGE_AFTER_S = 100


class Notebook:
    """A store of values by page, which becomes unreachable after a while."""

    def __init__(self) -> None:
        self.pages = {"1": b"1"}

    def validate(self, spec: SecretSpec) -> None:
        if "page" not in spec.Driver.Options:
            raise InvalidSpec("the notebook needs a page")

    async def fetch(self, _env: object, secret: Secret) -> bytes:
        self.validate(secret.spec)
        return self.pages[secret.spec.Driver.Options["page"]]

    def list_findings(self, _view: View, _now_ns: int) -> Iterator[Finding]:
        if len(self.pages) > 1:
            yield FindingSubject("secret").report(FindingLevel.WARNING, "full", "it is full", "")

    async def run_loop(self, env: SourceLoopEnv) -> None:
        await asyncio.sleep(_OUTAGE_AFTER_S)
        outage = SyncProblem(id="notebook", reason="it is lost")
        await env.store.update(lambda tx: tx.sync_problems.create(outage))
        await asyncio.Future()


@pytest.fixture(autouse=True)
def notebook(monkeypatch: pytest.MonkeyPatch) -> Notebook:
    notebook = Notebook()
    row = SecretSource(
        name="notebook",
        matches=lambda spec: spec.Driver is not None and spec.Driver.Name == "notebook",
        validate=notebook.validate,
        fetch=notebook.fetch,
        cause=Cause.SYNCED,
        no_data_reason="write it into the notebook",
        list_findings=notebook.list_findings,
        run_loop=notebook.run_loop,
    )
    monkeypatch.setattr(sources, "SOURCES", (row, *sources.SOURCES))
    return notebook


def _list_running_values(shop: Shop) -> list[set[int]]:
    tasks = live_tasks(shop.view, shop.get("web"))
    running = [task for task in tasks if task.status.State is TaskState.RUNNING]
    return [set(content_values(shop.view, task.spec).values()) for task in running]


def _list_findings(shop: Shop) -> list[str]:
    checks = iter_secret_checks(shop.view, shop.clock.now_ns())
    return [finding.Message for _, check in checks for finding in check()]


def test_tasks_get_the_sources_value_and_follow_a_rotation(shop: Shop, notebook: Notebook) -> None:
    service = with_secret(replace(spec(replicas(1)), Name="shop_web"), deploy(shop, _SPEC))
    shop.call(create_service(shop.env, service))
    shop.wait(20)
    assert _list_running_values(shop) == [{1}]

    notebook.pages["1"] = b"2"
    shop.call(rotate_secret_or_config(shop.env, SECRET, "key", None, SYSTEM))
    shop.wait(40)

    assert _list_running_values(shop) == [{2}]


def test_source_validates_its_secrets() -> None:
    with pytest.raises(InvalidSpec, match="the notebook needs a page"):
        SECRET.check(SecretSpec(Name="key", Data=b"1", Driver=Driver("notebook")))


def test_source_refuses_a_users_value(shop: Shop) -> None:
    deploy(shop, _SPEC)

    with pytest.raises(InvalidArgument, match="write it into the notebook"):
        shop.call(rotate_secret_or_config(shop.env, SECRET, "key", b"mine", SYSTEM))


def test_summary_names_the_source(shop: Shop) -> None:
    deploy(shop, _SPEC)

    page = asyncio.run(summarize_secrets(shop.env, SummaryQuery()))

    assert [summary.Source for summary in page.Items] == ["notebook"]


def test_status_has_the_sources_findings(shop: Shop, notebook: Notebook) -> None:
    notebook.pages["2"] = b"2"

    assert _list_findings(shop) == ["it is full"]


def test_leader_runs_the_loop_and_shows_its_problem(shop: Shop) -> None:
    deploy(shop, _SPEC)

    shop.wait(_OUTAGE_AFTER_S + 1)

    assert _list_findings(shop) == ["it is lost; not synced: key"]
    assert [entry.SyncProblem for entry in list_history(shop.env, SECRET, "key")] == ["it is lost"]
