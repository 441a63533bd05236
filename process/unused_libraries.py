"""Keep libraries from loading optional companions that Skep never uses."""

from __future__ import annotations

import importlib.util
import sys

_UNUSED = (
    # The extra `sigstore` installs both. structlog loads the first if it can, FastAPI the second.
    "rich",
    "email_validator",
    "pydantic.v1",  # FastAPI loads it only to reject its models
)


def block_unused_libraries() -> None:
    """Make their import fail in this process, as if they were not installed."""
    for name in _UNUSED:
        sys.modules.setdefault(name, None)  # type: ignore[arg-type]  # None blocks an import
    _skip_package_init("uvicorn")  # it loads the command line, click and multiprocessing


def _skip_package_init(name: str) -> None:
    """Let a package's modules be imported without running its `__init__.py`."""
    if name not in sys.modules and (spec := importlib.util.find_spec(name)):
        sys.modules[name] = importlib.util.module_from_spec(spec)
