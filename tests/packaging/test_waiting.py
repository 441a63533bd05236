"""A test waits for a process as long as it makes progress."""

from __future__ import annotations

import subprocess
from itertools import count

import pytest

from tests.support.waiting import wait_for_process


@pytest.fixture
def start():
    processes = []

    def start_script(script):
        processes.append(subprocess.Popen(["sh", "-c", script]))
        return processes[-1].pid

    yield start_script
    for process in processes:
        process.kill()
        process.wait()


def test_wait_for_a_working_process_outlasts_the_timeout(start):
    polls = count()

    wait_for_process(start("while :; do :; done"), lambda: next(polls) == 20, "polls", 0.1)

    assert next(polls) == 21


def test_wait_for_a_sleeping_process_times_out(start):
    with pytest.raises(AssertionError, match="timed out waiting for an answer"):
        wait_for_process(start("exec sleep 1000"), lambda: False, "an answer", 0.1)
