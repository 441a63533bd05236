"""Raw mode on Windows, against a fake of its console's functions."""

from __future__ import annotations

from functools import partial
from types import SimpleNamespace

import pytest

from skep.client.running import windows_console


@pytest.fixture
def console(monkeypatch: pytest.MonkeyPatch) -> dict:
    """Return the console's modes by handle, and its code pages."""
    state = {10: 0x1F7, 11: 0x3, "input": 850, "output": 850}

    def get_mode(handle, pointer) -> bool:
        pointer.contents.value = state.get(handle.value, 0)
        return handle.value in state

    kernel32 = SimpleNamespace(
        GetStdHandle=abs,
        GetConsoleMode=get_mode,
        SetConsoleMode=lambda handle, mode: state.update({handle.value: mode}),
        GetConsoleCP=lambda: state["input"],
        GetConsoleOutputCP=lambda: state["output"],
        SetConsoleCP=partial(state.__setitem__, "input"),
        SetConsoleOutputCP=partial(state.__setitem__, "output"),
    )
    monkeypatch.setattr(windows_console, "_load_kernel32", lambda: kernel32)
    return state


def test_raw_mode_passes_keys_and_escapes_and_is_undone(console) -> None:
    before = dict(console)

    with windows_console.raw_console():
        assert console == {10: 0x3F0, 11: 0xF, "input": 65001, "output": 65001}

    assert console == before


def test_redirected_stream_is_no_console(console) -> None:
    del console[11]

    assert [windows_console.is_console(descriptor) for descriptor in (0, 1)] == [True, False]
