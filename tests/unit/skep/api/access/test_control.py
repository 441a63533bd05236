"""The step that authorizes a request and records its result."""

from __future__ import annotations

import asyncio

import pytest

from skep.api.access.control import ALLOW_ALL, AccessControl, PageNotFound
from skep.api.errors import Forbidden, NotFound
from tests.fakes.access import FakeAuditLog, user

ANN = user("ann@host")


async def test_refused_request_does_not_run() -> None:
    audit = FakeAuditLog()
    audit.refused = {"ImageDelete"}

    with pytest.raises(Forbidden, match="ann@host may not ImageDelete"):
        async with audit.access.check(ANN, "DELETE", "/images/host:5000/a/json"):
            pytest.fail("the request ran")

    assert await audit.take() == [("ImageDelete", ANN, "host:5000/a/json", "refused")]


@pytest.mark.parametrize(
    ("error", "result"),
    [
        (NotFound("no such service"), "failed"),
        (Forbidden("the network is predefined"), "failed"),
        (asyncio.CancelledError(), "cancelled"),
    ],
)
async def test_error_of_an_allowed_request_is_recorded(error: BaseException, result: str) -> None:
    audit = FakeAuditLog()

    with pytest.raises(type(error)):
        async with audit.access.check(ANN, "POST", "/services/web/rollout/promote"):
            raise error

    assert await audit.take() == [("RolloutControl", ANN, "web", result)]


async def test_route_without_a_row_is_refused_only_under_access_control() -> None:
    async with ALLOW_ALL.check(ANN, "GET", "/unlisted"):
        pass

    with pytest.raises(PageNotFound):
        FakeAuditLog().access.check(ANN, "GET", "/unlisted")


async def test_broken_policy_allows_nothing() -> None:
    class BrokenPolicy(FakeAuditLog):
        def authorize(self, request: object) -> None:
            raise KeyError("grant")

    with pytest.raises(KeyError):
        async with AccessControl(authorizer=BrokenPolicy()).check(ANN, "GET", "/info"):
            pytest.fail("the request ran")


async def test_broken_recorder_does_not_change_the_result() -> None:
    class BrokenRecorder(FakeAuditLog):
        async def record(self, *_: object) -> None:
            raise OSError("disk full")

    with pytest.raises(NotFound):
        async with AccessControl(None, BrokenRecorder()).check(ANN, "GET", "/nodes/x"):
            raise NotFound("no such node")
