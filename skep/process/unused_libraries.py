"""Keep libraries from loading optional companions, and parts that Skep rarely or never uses."""

from __future__ import annotations

import importlib
import importlib.util
import logging  # noqa: F401 - loaded first, so that it gets the stand-in of `logging.config`
import sys
import threading
from collections.abc import Mapping
from types import ModuleType

_UNUSED = (
    # The extra `sigstore` installs both. structlog loads the first if it can, FastAPI the second.
    "rich",
    "email_validator",
    "pydantic.v1",  # FastAPI loads it only to reject its models
)
_RARELY_USED = (
    "difflib",
    "google.protobuf.internal.python_message",  # protobuf uses its native implementation instead
    "gzip",
    "logging.config",  # for an option of uvicorn
)
_stand_in_lock = threading.Lock()


def block_unused_libraries() -> None:
    """Make the import of unused libraries fail in this process, and defer rarely used modules."""
    for name in _UNUSED:
        sys.modules.setdefault(name, None)  # type: ignore[arg-type]  # None blocks an import
    for name in _RARELY_USED:
        _defer_module(name)
    # Its `__init__.py` loads the command line, click and multiprocessing.
    defer_package_init("uvicorn", {"Config": "uvicorn.config"})


def _defer_module(name: str) -> None:
    """Let `import` bind a stand-in, which imports the module when one of its names is read."""
    stand_in = ModuleType(name)

    def get_attribute(attribute: str) -> object:
        if attribute.startswith("__"):  # `import` and `inspect` ask for such names
            raise AttributeError(attribute)
        with _stand_in_lock:
            if sys.modules.get(name) is stand_in:
                del sys.modules[name]
        return getattr(importlib.import_module(name), attribute)

    vars(stand_in)["__getattr__"] = get_attribute
    package, _, basename = name.rpartition(".")
    if sys.modules.setdefault(name, stand_in) is stand_in and package in sys.modules:
        setattr(sys.modules[package], basename, stand_in)


def defer_package_init(name: str, module_by_export: Mapping[str, str]) -> None:
    """Run a package's `__init__.py` only when a name is read that it has to define.

    Neither the package's modules nor the names in `module_by_export` need it.
    """
    if name in sys.modules or (spec := importlib.util.find_spec(name)) is None:
        return
    package = sys.modules[name] = importlib.util.module_from_spec(spec)

    def get_export(attribute: str) -> object:
        if attribute in module_by_export:
            return getattr(importlib.import_module(module_by_export[attribute]), attribute)
        if importlib.util.find_spec(f"{name}.{attribute}"):
            raise AttributeError(attribute)  # `from package import module` then imports it
        del vars(package)["__getattr__"]
        assert spec.loader is not None
        spec.loader.exec_module(package)
        return getattr(package, attribute)

    vars(package)["__getattr__"] = get_export
