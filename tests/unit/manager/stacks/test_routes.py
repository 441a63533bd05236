"""The routes under /stacks."""

from __future__ import annotations

import pytest

from manager.swarm.update import set_level
from skep.api.compatibility import CompatibilityLevel
from tests.support.api_harness import DATA, WEB, ApiHarness

SHOP = {"Spec": {"Name": "shop", "Services": [WEB], "Secrets": [{"Name": "key", "Data": DATA}]}}


async def test_deploy_labels_its_objects_and_no_response_has_secret_data(api: ApiHarness) -> None:
    responses = [
        (await api.app.request("POST", f"/stacks/shop/{verb}", SHOP))[1]
        for verb in ("plan", "deploy")
    ]
    responses += [await api.app.get(f"/stacks{path}") for path in ("", "/shop", "/shop/revisions")]

    assert responses[1]["Revision"] == 1
    assert [service["Name"] for service in responses[3]["Services"]] == ["web"]
    assert DATA not in str(responses)


async def test_errors_have_their_statuses(api: ApiHarness) -> None:
    assert (await api.expect_error("GET", "/stacks/shop"))[0] == 404
    assert (await api.expect_error("POST", "/stacks/shop/rollback"))[0] == 404
    assert (await api.expect_error("POST", "/stacks/other/deploy", SHOP))[0] == 400
    assert (await api.expect_error("POST", "/stacks/shop/deploy", {**SHOP, "Deadline": 0}))[
        0
    ] == 400
    await api.app.request("POST", "/stacks/shop/deploy", SHOP)
    assert (await api.expect_error("POST", "/stacks/shop/deploy", SHOP))[0] == 409
    assert (await api.expect_error("GET", "/stacks/shop?revision=9"))[0] == 404


@pytest.mark.parametrize(("client", "level"), [("skep", "0.4.0"), ("skep/0.5.0", "0.5.0")])
async def test_no_response_names_a_level_that_the_client_cannot_decode(api, client, level) -> None:
    await set_level(api.cluster.env, CompatibilityLevel.V0_5)

    async def call(method, target, body=None):
        return (await api.app.request(method, target, body, user_agent=client))[1]

    responses = [
        await call("GET", "/stacks/shop/settings"),
        await call("POST", "/stacks/shop/plan", SHOP),
        await call("POST", "/stacks/shop/deploy", SHOP),
        await call("GET", "/stacks/shop"),
        *await call("GET", "/stacks"),
        await call("POST", "/stacks/shop/rollback/plan"),
        await call("POST", "/stacks/shop/rollback"),
    ]

    assert [response["Defaults"] for response in responses] == [level] * 7
    assert await call("GET", "/cluster/compatibility") == {"Level": level}


async def test_history_can_be_deleted_only_without_services(api: ApiHarness) -> None:
    assert (await api.app.request("DELETE", "/stacks/shop/revisions"))[0] == 204

    await api.app.request("POST", "/stacks/shop/deploy", SHOP)

    assert (await api.expect_error("DELETE", "/stacks/shop/revisions"))[0] == 409
