"""A rotation answers for the errors that begin with it and outlast it."""

import pytest

from manager.reporting.traffic_verdicts import ERROR_RATE, TrafficProblem, TrafficVerdicts
from manager.secrets.core.requests import assess_requests
from skep.api.types.monitoring.overview import FindingLevel
from skep.process.times import SECOND_NS
from tests.fakes.service_cluster import service_cluster
from tests.unit.manager.secrets.harness import rotate, start, wait_for_tasks


@pytest.mark.parametrize(
    ("started_s", "last_s", "now_s", "expected"),
    [
        (0, 4, 5, (["web"], False)),
        (-60, 4, 5, ([], False)),
        (0, -1, 1, ([], True)),
        (0, -1, 10, ([], False)),
    ],
    ids=["caused", "earlier", "gap, not yet reported", "gap"],
)
async def test_only_new_errors_after_the_last_task_count(started_s, last_s, now_s, expected):
    async with service_cluster() as cluster:
        service_id = await start(cluster)
        await rotate(cluster, b"two")
        await wait_for_tasks(cluster, service_id, {("a", b"two"): 1})
        view, verdicts = cluster.store.view(), TrafficVerdicts()
        end_ns = cluster.running(service_id)[0].running_ns
        verdicts.error_bursts[service_id] = TrafficProblem(
            reason=ERROR_RATE,
            level=FindingLevel.ERROR,
            message="all requests fail",
            started_ns=end_ns + started_s * SECOND_NS,
            last_ns=end_ns + last_s * SECOND_NS,
        )

        version = view.secrets.find(name="key")
        errors = assess_requests(view, version, verdicts, end_ns + now_s * SECOND_NS)

        assert ([service.Name for service in errors.Services], errors.IsUndecided) == expected
