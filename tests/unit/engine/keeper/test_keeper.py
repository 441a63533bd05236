"""The keeper repairs after notifications, never in a hot loop, and reports what stays wrong."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

import pytest

from engine.keeper.host_watch import HostWatch
from engine.keeper.keeper import Keeper, StateKind
from engine.networks.ports.network import RepairResult
from skep.api.errors import Internal
from tests.fakes.clock import FakeClock


class Host:
    """A keeper with one table, which another program may delete once or after every repair."""

    def __init__(self) -> None:
        self.clock = FakeClock()
        self.keeper = Keeper(self.clock)
        self.has_table = True
        self.is_fighting = False
        self.error: Exception | None = None
        self.checks = 0

    def delete_table(self) -> None:
        self.has_table = False
        self.keeper.notify(StateKind.TABLES)

    async def repair(self) -> RepairResult:
        self.checks += 1
        if self.error is not None:
            raise self.error
        restored = [] if self.has_table else ["table inet skep"]
        self.has_table = True
        if self.is_fighting:
            self.delete_table()
        return RepairResult(restored)

    async def pass_time(self, seconds: float) -> None:
        for _ in range(round(seconds / 0.05)):
            for _ in range(8):
                await asyncio.sleep(0)
            self.clock.advance(0.05)

    def list_reasons(self) -> list[str]:
        return [problem.reason for problem in self.keeper.list_problems()]


class QuietWatch:
    """A netlink subscription that receives nothing."""

    def __init__(self, protocol: int, groups: object) -> None:
        return

    def start(self, on_readable: object) -> None:
        return


@pytest.fixture
async def host() -> AsyncIterator[Host]:
    """Yield a host whose keeper runs."""
    created = Host()
    created.keeper.start({StateKind.TABLES: created.repair})
    yield created
    await created.keeper.close()


async def test_nothing_is_checked_without_a_notification(host: Host) -> None:
    await host.pass_time(30)

    assert host.checks == 0


async def test_burst_of_notifications_causes_one_repair_and_no_problem(host: Host) -> None:
    for _ in range(100):
        host.delete_table()
    await host.pass_time(0.2)
    assert host.has_table

    await host.pass_time(10)
    assert (host.checks, host.list_reasons()) == (1, [])


async def test_fight_slows_down_and_is_reported_until_it_ends(host: Host) -> None:
    host.is_fighting = True
    host.delete_table()
    await host.pass_time(30)
    checks = host.checks
    await host.pass_time(30)

    assert 9 <= host.checks - checks <= 10
    assert host.list_reasons() == ["network-state-contested"]

    host.is_fighting = False
    await host.pass_time(10)
    assert (host.has_table, host.list_reasons()) == (True, [])


@pytest.mark.parametrize("error", [Internal("no memory"), KeyError("no memory")])
async def test_failed_repair_is_retried_and_reported_until_it_succeeds(
    host: Host, error: Exception
) -> None:
    host.error = error
    host.delete_table()
    await host.pass_time(30)

    (problem,) = host.keeper.list_problems()
    assert (problem.reason, "no memory" in problem.message) == ("network-state-lost", True)
    assert host.checks < 15

    host.error = None
    await host.pass_time(6)
    assert (host.has_table, host.list_reasons()) == (True, [])


async def test_unwatched_part_is_reported_once_and_until_it_is_watched(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: object) -> None:
        raise OSError("too many open files")

    watch = HostWatch(host.keeper, set)
    monkeypatch.setattr("engine.keeper.host_watch.NetlinkWatch", refuse)
    watch.watch_ipsec()
    watch.watch_ipsec()
    assert host.list_reasons() == ["network-state-unwatched"]

    monkeypatch.setattr("engine.keeper.host_watch.NetlinkWatch", QuietWatch)
    watch.watch_ipsec()
    assert host.list_reasons() == []
