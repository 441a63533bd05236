"""Secrets and configs over HTTP."""

from __future__ import annotations

import base64

import pytest

from tests.support.api_harness import DATA, ApiHarness


@pytest.mark.parametrize("noun", ["secret", "config"])
async def test_only_labels_can_be_updated(api: ApiHarness, noun: str) -> None:
    await api.create(f"{noun}s", {"Name": "n", "Data": DATA})
    stored = await api.app.get(f"/{noun}s/n")
    target = f"/{noun}s/n/update?version={stored['Version']['Index']}"

    for change in ({"Name": "m"}, {"Data": base64.b64encode(b"other").decode()}):
        status, message = await api.expect_error("POST", target, {"Name": "n", **change})
        assert (status, "only updates to Labels are allowed" in message) == (400, True)
    changed = {"Name": "n", "Data": DATA, "Labels": {"a": "b"}}
    assert await api.app.request("POST", target, changed) == (200, None)

    assert (await api.app.get(f"/{noun}s/n"))["Spec"]["Labels"] == {"a": "b"}


async def test_secret_data_is_never_returned(api: ApiHarness) -> None:
    await api.create("secrets", {"Name": "n", "Data": DATA})

    assert "Data" not in (await api.app.get("/secrets/n"))["Spec"]
    assert "Data" not in (await api.app.get("/secrets"))[0]["Spec"]


async def test_config_data_is_returned(api: ApiHarness) -> None:
    await api.create("configs", {"Name": "n", "Data": DATA})

    assert (await api.app.get("/configs/n"))["Spec"]["Data"] == DATA


@pytest.mark.parametrize(
    ("noun", "field", "prefix"),
    [("secret", "Secrets", "Secret"), ("config", "Configs", "Config")],
)
async def test_secret_or_config_in_use_cannot_be_removed(
    api: ApiHarness, noun: str, field: str, prefix: str
) -> None:
    object_id = await api.create(f"{noun}s", {"Name": "n", "Data": DATA})
    file = {"Name": "f", "UID": "0", "GID": "0", "Mode": 292}
    reference_ = {f"{prefix}ID": object_id, f"{prefix}Name": "n", "File": file}
    container = {"Image": "x", field: [reference_]}
    await api.create("services", {"Name": "user", "TaskTemplate": {"ContainerSpec": container}})

    status, message = await api.expect_error("DELETE", f"/{noun}s/n")
    assert (
        status,
        f"{noun} 'n' is in use by the following service: user" in message,
    ) == (400, True)

    await api.app.request("DELETE", "/services/user")
    assert await api.app.request("DELETE", f"/{noun}s/n") == (204, None)
    assert (await api.expect_error("GET", f"/{noun}s/n"))[0] == 404


async def test_mistyped_label_is_refused_with_its_spelling(api: ApiHarness) -> None:
    secret = {"Name": "n", "Data": DATA, "Labels": {"skep.Rotate": "auto"}}

    refusal = await api.expect_error("POST", "/secrets/create", secret)

    assert refusal == (400, 'label "skep.Rotate" has no effect: write skep.rotate')


@pytest.mark.parametrize("noun", ["secret", "config"])
async def test_routes_of_versions_show_no_content(api: ApiHarness, noun: str) -> None:
    await api.create(f"{noun}s", {"Name": "usage", "Data": DATA})
    path, new = f"/{noun}s/usage", base64.b64encode(b"other value").decode()

    writes = [("plan", {"Data": new}), ("rotate", {"Data": new}), ("rollback", {})]
    answers = [await api.app.request("POST", f"{path}/{route}", body) for route, body in writes]
    reads = [f"{path}/versions", f"{path}/usage", f"{path}/rotation", f"/cluster/{noun}s/usage"]
    history, *others = [await api.app.get(target) for target in reads]

    assert [(status, answer["Version"]) for status, answer in answers] == [
        (200, 2),
        (200, 2),
        (200, 3),
    ]
    assert [entry["Cause"] for entry in history] == ["rollback", "rotated", "created"]
    assert others == [[], {"IsCurrent": True, "Services": []}, []]
    assert not any(value in str([answers, history]) for value in (DATA, new, "other value"))
