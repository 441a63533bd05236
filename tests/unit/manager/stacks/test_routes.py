"""The routes under /stacks."""

from __future__ import annotations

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
