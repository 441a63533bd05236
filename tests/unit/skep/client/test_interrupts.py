"""Waits are cut into short ones only on Windows."""

import itertools
import queue
from types import SimpleNamespace

import pytest

from skep.client import interrupts
from skep.client.interrupts import split_timeout, take_item


@pytest.fixture
def _windows(monkeypatch):
    clock = SimpleNamespace(monotonic=itertools.chain([0], itertools.count(0, 0.25)).__next__)
    monkeypatch.setattr(interrupts, "sys", SimpleNamespace(platform="win32"))
    monkeypatch.setattr(interrupts, "time", clock)


@pytest.mark.parametrize("timeout_s", [None, 60])
def test_linux_waits_once(timeout_s):
    assert [*split_timeout(timeout_s)] == [timeout_s]


@pytest.mark.usefixtures("_windows")
@pytest.mark.parametrize(
    ("timeout_s", "attempts_s"), [(0.625, [0.25, 0.25, 0.125]), (0, [0]), (None, [0.25] * 9)]
)
def test_short_waits_of_windows_add_up_to_the_timeout(timeout_s, attempts_s):
    assert [*itertools.islice(split_timeout(timeout_s), 9)] == attempts_s


def test_empty_queue_times_out():
    with pytest.raises(TimeoutError):
        take_item(queue.Queue(), 0)
