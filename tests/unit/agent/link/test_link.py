"""A link's calls, streams and reports, also with a leader that is too old for them."""

from __future__ import annotations

import asyncio

import pytest

from agent.link.link import LeaderTooOld, StreamClosed
from protos import calls
from protos.call import NotAllowed
from protos.skep.v1.dispatcher_pb2 import PauseRequest, PingRequest, VolumesWatchRequest
from skep.api.errors import Forbidden, Unavailable, Unsupported
from skep.api.types.cluster_volumes import VolumeReport
from skep.api.types.distribution.cluster_images import ImageQuery
from skep.process.notifier import Notifier
from skep.process.tasks import cancel
from tests.fakes.clock import FakeClock
from tests.fakes.link import fake_link
from tests.support.waiting import run_ready_tasks


def refuse(error):
    async def handle(_request):
        raise error

    return handle


@pytest.mark.parametrize("error", [Unsupported("no method"), NotAllowed("may not call")])
async def test_refusal_of_a_newer_method_names_its_release(error):
    with pytest.raises(LeaderTooOld, match=r"before 0\.4\.0"):
        await fake_link({calls.PING: refuse(error)}).call(calls.PING, PingRequest())


@pytest.mark.parametrize(
    ("row", "message", "error"),
    [
        (calls.PAUSE, PauseRequest(), Unsupported("a method of the first release")),
        (calls.PING, PingRequest(), Forbidden("the node was removed")),
        (
            calls.RESOLVE_IMAGE,
            ImageQuery(Reference="a", Namespaces=None),
            NotAllowed("it is a worker"),
        ),
    ],
)
async def test_other_refusals_do_not_blame_the_leaders_release(row, message, error):
    with pytest.raises(type(error)) as raised:
        await fake_link({row: refuse(error)}).call(row, message)

    assert raised.value is error


async def test_end_of_a_stream_is_an_error():
    async def watch(_request):
        yield []

    stream = fake_link({calls.WATCH_VOLUMES: watch}).watch(
        calls.WATCH_VOLUMES, VolumesWatchRequest()
    )

    assert await anext(stream) == []
    with pytest.raises(StreamClosed):
        await anext(stream)


class Reporter:
    """Reports `value` to a leader that raises the queued errors."""

    def __init__(self):
        self.clock, self.changed = FakeClock(), Notifier()
        self.value, self.received, self.errors = "assumed", [], []

    async def run(self):
        async def build():
            return self._to_report(self.value)

        await fake_link({calls.REPORT_VOLUME: self._receive}, self.clock).report(
            calls.REPORT_VOLUME,
            build,
            lambda sent: self.changed.wait_for(lambda: sent.Err != self.value),
            assumed=self._to_report("assumed"),
        )

    async def change(self, value, wait_s=0):
        self.value = value
        self.changed.notify()
        self.clock.advance(wait_s)
        await run_ready_tasks()

    def _to_report(self, value):
        return VolumeReport(ID="p", VolumeID="v", Err=value)

    async def _receive(self, report):
        self.received.append(report.Err)
        if self.errors:
            raise self.errors.pop(0)


@pytest.fixture
async def reporter():
    reporter = Reporter()
    task = asyncio.create_task(reporter.run())
    await run_ready_tasks()
    yield reporter
    assert not task.done()
    await cancel(task)


async def test_report_is_sent_only_when_it_changes(reporter):
    for value in ("assumed", "a", "a", "assumed"):
        await reporter.change(value)

    assert reporter.received == ["a", "assumed"]


async def test_newest_report_is_sent_after_a_failure_even_if_it_was_the_last_one(reporter):
    """The leader may have stored the report whose answer was lost."""
    reporter.errors = [Unavailable("lost")]
    await reporter.change("a")
    await reporter.change("b")
    assert reporter.received == ["a"]

    await reporter.change("assumed", wait_s=1)

    assert reporter.received == ["a", "assumed"]


async def test_leader_that_is_too_old_gets_one_report(reporter):
    reporter.errors = [Unsupported("no method")]

    for value in "abc":
        await reporter.change(value, wait_s=600)

    assert reporter.received == ["a"]
