"""The API and upgraded nodes in a cluster whose state still has the schema of 0.4.0."""

from functools import partial

import pytest

from manager.startup import bootstrap
from manager.upgrades import feature as upgrades
from skep.api.compatibility import CompatibilityLevel
from tests.sim.cluster.cluster import ApiError
from tests.sim.cluster.harness import simulated
from tests.sim.cluster.previews import PREVIEW, build_request
from tests.sim.cluster.services import DATABASE, build_service, deploy, is_served

REFUSAL = "409 .*{}.* need a newer version of Skep on all managers"


@pytest.fixture(autouse=True)
def older_schema(monkeypatch):
    monkeypatch.setattr(bootstrap, "SCHEMA", 4)
    monkeypatch.setattr(bootstrap, "NEWEST_LEVEL", CompatibilityLevel.V0_4)
    monkeypatch.setattr(upgrades, "SchemaLoop", partial(upgrades.SchemaLoop, newest=4))


@simulated(managers=1)
async def test_features_of_schema_5_are_refused(cluster):
    for route, feature in (("revoke", "revocations"), ("variables/A/rotate", "one variable")):
        with pytest.raises(ApiError, match=REFUSAL.format(feature)):
            await cluster.request("POST", f"/secrets/key/{route}", {})
    for label, value in (("skep.same-node", "true"), ("skep.readiness", "answer")):
        with pytest.raises(ApiError, match=REFUSAL.format(label)):
            await deploy(cluster, defaults="0.4.0", labels={label: value})
    with pytest.raises(ApiError, match=REFUSAL.format("environments")):
        await cluster.request("POST", f"/stacks/{PREVIEW}/deploy", build_request(PREVIEW, 60))
    with pytest.raises(ApiError, match=REFUSAL.format("defaults of 0.5.0")):
        await deploy(cluster)

    assert await cluster.request("GET", "/services") == []


@simulated(managers=1)
async def test_deploys_succeed_while_the_leader_drops_reports_on_ports(cluster):
    database = build_service("db", ports=[], container=DATABASE, EXPOSES=8000, OPENS_AFTER=10)

    for version in (1, 2):
        assert await deploy(cluster, database, defaults="0.4.0", VERSION=version) == ""

    assert is_served(cluster)
    assert not any("Readiness" in task["Status"] for task in await cluster.request("GET", "/tasks"))
