"""Managers of two releases in one cluster: the schema is raised once all are upgraded."""

from __future__ import annotations

import base64

import pytest

from tests.integration.managers.conftest import MakeManager, is_settled
from tests.integration.managers.joining import get_certificate
from tests.integration.managers.process import ManagerProcess, ManagerResponse
from tests.support.waiting import wait_until

OLD, NEW = "manager", "tests.integration.managers.future_release"


def _create_secret(manager: ManagerProcess, name: str, **spec: object) -> ManagerResponse:
    content = {"Name": name, "Data": base64.b64encode(b"x").decode(), **spec}
    return manager.request("POST", "/secrets/create", content)


def _create_template(manager: ManagerProcess, name: str) -> ManagerResponse:
    """Create a templated secret, which only the new release can read."""
    return _create_secret(manager, name, Templating={"Name": "golang"})


def _change_release(manager: ManagerProcess, module: str) -> dict[str, object]:
    """Restart a manager from another module; if it was the leader, another takes over."""
    assert manager.stop() == 0
    manager.module = module
    return manager.start()


def _assert_all_accept_writes(managers: list[ManagerProcess]) -> None:
    for member in managers:
        wait_until(lambda manager=member: is_settled(manager, len(managers)))
        assert _create_secret(member, f"plain{len(member.get('/secrets'))}").status == 201


@pytest.mark.timeout(400)  # five restarts of managers, each waited for
def test_schema_is_raised_when_the_last_manager_is_upgraded(three: list[ManagerProcess]) -> None:
    """Before that, all managers serve and may be downgraded; afterwards a downgrade is refused."""
    first, second, last = three
    for manager, module in (
        (first, NEW),
        (second, NEW),
        (second, OLD),
        (second, NEW),
        (last, OLD),
    ):
        assert _change_release(manager, module)["ready"]
        _assert_all_accept_writes(three)
    refused = _create_template(first, "early")
    assert refused.status == 409
    assert "upgrade the managers that run an older version" in refused.message

    _change_release(last, NEW)
    wait_until(lambda: _create_template(first, "template").status == 201)

    startup = _change_release(last, OLD)
    assert last.process.wait(20) != 0
    assert "upgrade this manager" in str(startup) + last.log()
    assert _create_secret(first, "goes-on").status == 201


def test_outdated_manager_cannot_join(make_manager: MakeManager) -> None:
    """The error says which version to install, and the membership is unchanged."""
    new, old = make_manager(), make_manager()
    new.module = NEW
    new.init()
    wait_until(lambda: _create_template(new, "template").status == 201)
    get_certificate(old, new.get("/swarm")["JoinTokens"]["Manager"], new)

    startup = old.start("--join", new.address)

    assert "install the version that the other managers run" in startup["error"]
    assert len(new.get("/cluster/status")["Members"]) == 1
