"""Managers of two releases in one cluster: nothing stops until the last one is new."""

from __future__ import annotations

import base64

import pytest

from tests.integration.managers.conftest import MakeManager, is_settled
from tests.integration.managers.joining import get_certificate
from tests.integration.managers.process import ManagerProcess, ManagerResponse, wait_until

OLD, NEW = "manager", "tests.integration.managers.future_release"


def _create(manager: ManagerProcess, name: str, **spec: object) -> ManagerResponse:
    content = {"Name": name, "Data": base64.b64encode(b"x").decode(), **spec}
    return manager.request("POST", "/secrets/create", content)


def _create_template(manager: ManagerProcess, name: str) -> ManagerResponse:
    """Create what only new managers read."""
    return _create(manager, name, Templating={"Name": "golang"})


def _change_release(manager: ManagerProcess, program: str) -> dict[str, object]:
    """Restart a manager from another program; if it led, another one leads then."""
    assert manager.stop() == 0
    manager.module = program
    return manager.start()


def _all_write(managers: list[ManagerProcess]) -> None:
    for each in managers:
        wait_until(lambda asked=each: is_settled(asked, len(managers)))
        assert 201 == _create(each, f"plain{len(each.get('/secrets'))}").status


@pytest.mark.timeout(400)  # five restarts of managers, each waited for
def test_a_new_schema_comes_with_the_last_new_manager(three: list[ManagerProcess]) -> None:
    """Until then all go on, whoever leads, and one may be taken back; after it, none may."""
    first, second, last = three
    for manager, program in (
        (first, NEW),
        (second, NEW),
        (second, OLD),
        (second, NEW),
        (last, OLD),
    ):
        assert _change_release(manager, program)["ready"]
        _all_write(three)
    refused = _create_template(first, "early")
    assert refused.status == 409
    assert "upgrade the managers that run an older version" in refused.message

    _change_release(last, NEW)
    wait_until(lambda: _create_template(first, "template").status == 201)

    told = _change_release(last, OLD)
    assert last.process.wait(20) != 0
    assert "upgrade this manager" in str(told) + last.log()
    assert 201 == _create(first, "goes-on").status


def test_a_manager_that_is_too_old_is_not_let_in(make_manager: MakeManager) -> None:
    """It says what to install, and the cluster is as it was."""
    new, old = make_manager(), make_manager()
    new.module = NEW
    new.init()
    wait_until(lambda: _create_template(new, "template").status == 201)
    get_certificate(old, new.get("/swarm")["JoinTokens"]["Manager"], new)

    said = old.start("--join", new.address)

    assert "install the version that the other managers run" in said["error"]
    assert 1 == len(new.get("/cluster/status")["Members"])
