"""A lazy module is imported at its first use, and never from a replaced installation."""

import asyncio
import builtins
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest

from skep.process import lazy_imports as lazy
from skep.process.lazy_imports import InstallationChanged, lazy_imports, load


@pytest.fixture
def feature(tmp_path, monkeypatch):
    """Return the placeholder of a module that records the thread that imports it."""
    (tmp_path / "sample_package").mkdir()
    (tmp_path / "sample_package/feature.py").write_text(
        "import threading\nTHREAD = threading.current_thread()"
    )
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(lazy, "_placeholders", [])
    with lazy_imports():
        from sample_package import feature  # noqa: PLC0415
    yield feature
    for name in ("sample_package", "sample_package.feature"):
        sys.modules.pop(name, None)


def test_module_is_imported_when_an_attribute_is_read(feature):
    assert "sample_package" not in sys.modules

    assert feature.THREAD is sys.modules["sample_package.feature"].THREAD


async def test_load_imports_outside_the_event_loop(feature):
    await load(feature)

    assert feature.THREAD is not threading.current_thread()


async def test_load_never_sees_a_package_that_another_load_initializes(
    feature, tmp_path, monkeypatch
):
    events = SimpleNamespace(started=threading.Event(), overtaken=threading.Event())
    monkeypatch.setitem(sys.modules, "sample_events", events)
    (tmp_path / "sample_package/__init__.py").write_text(
        "from sample_events import started, overtaken\n"
        "started.set()\novertaken.wait(0.1)\nIS_READY = True"
    )
    (tmp_path / "sample_package/part.py").write_text(
        "import sys, sample_events\n"
        "WAS_READY = hasattr(sys.modules['sample_package'], 'IS_READY')\n"
        "sample_events.overtaken.set()"
    )
    with lazy_imports():
        from sample_package import part  # noqa: PLC0415

    first = asyncio.create_task(load(feature))
    await asyncio.to_thread(events.started.wait, 20)
    await asyncio.gather(first, load(part))

    assert sys.modules.pop("sample_package.part").WAS_READY


async def test_new_module_is_refused_after_an_upgrade(feature, monkeypatch):
    monkeypatch.setattr(lazy, "_INSTALLATION", (0, 0))

    with pytest.raises(InstallationChanged, match=r"sample_package\.feature.*restart the daemon"):
        await load(feature)


async def test_loaded_module_survives_an_upgrade(feature, monkeypatch):
    __import__("sample_package.feature")
    monkeypatch.setattr(lazy, "_INSTALLATION", (0, 0))

    await load(feature)

    assert feature.THREAD is threading.current_thread()


def test_other_threads_import_normally_meanwhile():
    def import_path():
        from os import path  # noqa: PLC0415

        return path

    original = builtins.__import__
    with ThreadPoolExecutor(1) as pool, lazy_imports():
        imported = pool.submit(import_path).result()

    assert (imported, builtins.__import__) == (sys.modules["os.path"], original)
