"""A hanging file system fails only the calls of its plugin."""

import asyncio
import threading

import pytest

from engine.ports.plugins import PluginUnavailable
from engine.volumes.plugins.file_system import MAX_BLOCKED_THREADS, access_files


async def test_blocked_threads_are_bounded_and_affect_only_their_plugin():
    answers = threading.Event()
    try:
        for _ in range(MAX_BLOCKED_THREADS + 1):
            with pytest.raises(PluginUnavailable, match=r"plugin frozen: .* hangs"):
                await access_files("frozen", answers.wait, 0)
        blocked = [thread for thread in threading.enumerate() if thread.name == "blocked:frozen"]

        assert len(blocked) == MAX_BLOCKED_THREADS
        assert await access_files("other", lambda: "read", 60) == "read"
        assert await asyncio.to_thread(lambda: "read") == "read"
    finally:
        answers.set()
    for thread in blocked:
        thread.join()

    assert await access_files("frozen", lambda: "read", 60) == "read"


async def test_error_reaches_the_caller(tmp_path):
    with pytest.raises(FileNotFoundError):
        await access_files("nas", (tmp_path / "missing").stat, 60)
