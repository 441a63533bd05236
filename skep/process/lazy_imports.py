"""Import a feature's modules at their first use, so that an unused feature costs nothing.

    with lazy_imports():
        from engine.gateway import gateway

    async def create_gateway() -> gateway.Gateway:
        await load(gateway)
        return gateway.Gateway()

The statement is an ordinary import to mypy and import-linter, but it only binds a placeholder.
`load` imports the module in a thread. Reading an attribute of the placeholder imports it at once,
which suits small modules and code that already runs in a thread.
"""

from __future__ import annotations

import asyncio
import builtins
import importlib
import sys
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from types import ModuleType, SimpleNamespace
from typing import Any


class InstallationChanged(ImportError):
    """Skep's files were replaced, so a new module might not fit those that are loaded."""

    def __init__(self, name: str) -> None:
        super().__init__(
            f"cannot load {name}, because Skep was upgraded or removed after this process "
            "started: restart the daemon"
        )


class _LazyModule:
    """The placeholder of a module. Its own attributes have names that no module defines."""

    __slots__ = ("lazy_module", "lazy_name")

    def __init__(self, name: str) -> None:
        self.lazy_name = name
        self.lazy_module: ModuleType | None = None

    def __getattr__(self, attribute: str) -> Any:
        return getattr(self.lazy_module or _import(self), attribute)


def _import(placeholder: _LazyModule) -> ModuleType:
    name = placeholder.lazy_name
    if name not in sys.modules and _identify_installation() != _INSTALLATION:
        raise InstallationChanged(name)
    placeholder.lazy_module = importlib.import_module(name)
    return placeholder.lazy_module


def _identify_installation() -> tuple[int, int] | None:
    """Return a value that changes when an installer rewrites this package's files."""
    try:
        status = Path(__file__).stat()
    except OSError:
        return None
    return status.st_ino, status.st_mtime_ns


_INSTALLATION = _identify_installation()
_placeholders: list[_LazyModule] = []
_hook_lock = threading.Lock()
_load_lock = threading.Lock()


@contextmanager
def lazy_imports() -> Iterator[None]:
    """Defer the block's statements, each of which has the form `from package import module`."""
    thread_id = threading.get_ident()

    def import_lazily(
        name: str,
        globals_: Mapping[str, object] | None = None,
        locals_: Mapping[str, object] | None = None,
        fromlist: Sequence[str] | None = (),
        level: int = 0,
    ) -> Any:
        if threading.get_ident() != thread_id or not fromlist:
            return import_now(name, globals_, locals_, fromlist or (), level)
        modules = {module: _LazyModule(f"{name}.{module}") for module in fromlist}
        _placeholders.extend(modules.values())
        return SimpleNamespace(**modules)

    with _hook_lock:
        import_now = builtins.__import__
        builtins.__import__ = import_lazily  # type: ignore[assignment]  # two names differ
        try:
            yield
        finally:
            builtins.__import__ = import_now


async def load(module: object) -> None:
    """Import a lazy module without blocking the event loop. Errors: InstallationChanged."""
    if isinstance(module, _LazyModule) and module.lazy_module is None:
        await asyncio.to_thread(_import_in_turn, module)


def _import_in_turn(placeholder: _LazyModule) -> None:
    # Of two threads that import parts of one library, Python may show one a half-loaded package.
    with _load_lock:
        _import(placeholder)


def load_all() -> None:
    """Import every lazy module that is known so far, and the lazy modules of those."""
    for placeholder in _placeholders:  # the list grows meanwhile
        _import(placeholder)
