"""A stack's status and summary have its environment."""

from msgspec import UNSET

from manager.monitoring.summaries.services import summarize_stacks
from manager.reporting.search import SummaryQuery
from manager.stacks.status import list_stacks
from manager.state.queries.previews import find_preview
from manager.tasks.index_cache import TaskIndexCache
from skep.api.types.deploys.environments import EnvironmentStatus, StackEnvironment
from skep.process.times import MINUTE_NS, to_api_time
from tests.unit.manager.stacks.harness import BROKEN, service, stack

ROUTE = {"skep.http.port": "80", "skep.http.host": "a.test,b.test/api"}


def get_environment(shop):
    [status] = list_stacks(shop.env)
    [summary] = shop.call(summarize_stacks(shop.env, TaskIndexCache(), SummaryQuery())).Items
    assert summary.Environment == status.Environment
    return status.Environment


def test_ordinary_stack_has_no_environment(shop):
    shop.deploy(stack(service("web")))

    assert get_environment(shop) is UNSET


def test_permanent_environment_has_addresses_and_no_expiry(shop):
    shop.deploy(stack(service("web", labels=ROUTE)), Environment=StackEnvironment(Name="Fix/A"))

    assert get_environment(shop) == EnvironmentStatus(
        Name="Fix/A", Addresses=["http://a.test", "http://b.test/api"]
    )


def test_preview_whose_first_deploy_failed_is_listed_with_its_expiry(shop):
    preview = StackEnvironment(Name="pr-1", TTL=600 * MINUTE_NS)
    shop.deploy(stack(service("web", BROKEN)), Environment=preview)

    expiry = to_api_time(find_preview(shop.view, "shop").expires_ns)
    assert get_environment(shop) == EnvironmentStatus(Name="pr-1", ExpiresAt=expiry)
