"""Secrets and configs over HTTP."""

from __future__ import annotations

import base64

import pytest

from tests.unit.manager.routes.harness import DATA, ApiHarness


@pytest.mark.parametrize("noun", ["secret", "config"])
async def test_labels_alone_can_be_changed(bed: ApiHarness, noun: str) -> None:
    await bed.make(f"{noun}s", {"Name": "n", "Data": DATA})
    shown = await bed.app.get(f"/{noun}s/n")
    target = f"/{noun}s/n/update?version={shown['Version']['Index']}"

    for change in ({"Name": "m"}, {"Data": base64.b64encode(b"other").decode()}):
        status, message = await bed.refusal("POST", target, {"Name": "n", **change})
        assert (400, True) == (status, "only updates to Labels are allowed" in message)
    changed = {"Name": "n", "Data": DATA, "Labels": {"a": "b"}}
    assert (200, None) == await bed.app.ask("POST", target, changed)

    assert {"a": "b"} == (await bed.app.get(f"/{noun}s/n"))["Spec"]["Labels"]


async def test_secret_is_never_given_back(bed: ApiHarness) -> None:
    await bed.make("secrets", {"Name": "n", "Data": DATA})

    assert "Data" not in (await bed.app.get("/secrets/n"))["Spec"]
    assert "Data" not in (await bed.app.get("/secrets"))[0]["Spec"]


async def test_config_is_shown_with_what_it_holds(bed: ApiHarness) -> None:
    await bed.make("configs", {"Name": "n", "Data": DATA})

    assert DATA == (await bed.app.get("/configs/n"))["Spec"]["Data"]


@pytest.mark.parametrize(
    ("noun", "field", "prefix"),
    [("secret", "Secrets", "Secret"), ("config", "Configs", "Config")],
)
async def test_what_services_use_cannot_be_removed(
    bed: ApiHarness, noun: str, field: str, prefix: str
) -> None:
    object_id = await bed.make(f"{noun}s", {"Name": "n", "Data": DATA})
    file = {"Name": "f", "UID": "0", "GID": "0", "Mode": 292}
    reference_ = {f"{prefix}ID": object_id, f"{prefix}Name": "n", "File": file}
    container = {"Image": "x", field: [reference_]}
    await bed.make("services", {"Name": "user", "TaskTemplate": {"ContainerSpec": container}})

    status, message = await bed.refusal("DELETE", f"/{noun}s/n")
    assert (400, True) == (
        status,
        f"{noun} 'n' is in use by the following service: user" in message,
    )

    await bed.app.ask("DELETE", "/services/user")
    assert (204, None) == await bed.app.ask("DELETE", f"/{noun}s/n")
    assert 404 == (await bed.refusal("GET", f"/{noun}s/n"))[0]


async def test_mistyped_label_is_refused_with_its_spelling(bed: ApiHarness) -> None:
    secret = {"Name": "n", "Data": DATA, "Labels": {"skep.Rotate": "auto"}}

    refusal = await bed.refusal("POST", "/secrets/create", secret)

    assert refusal == (400, 'label "skep.Rotate" has no effect: write skep.rotate')
