"""Find required standard library features that are missing from this Python build."""

from __future__ import annotations

import importlib

from agent.core.requirements import PYTHON_FEATURES, HostRequirement, find_missing


def find_missing_python_features() -> list[HostRequirement]:
    """Return the unmet Python requirements. Imports the modules as a side effect."""
    names = [name for requirement in PYTHON_FEATURES for name in requirement.any_of]
    return find_missing(PYTHON_FEATURES, set(filter(_is_available, names)))


def _is_available(name: str) -> bool:
    module_name, _, attribute = name.partition(".")
    try:
        module = importlib.import_module(module_name)
    except ImportError:
        return False
    return not attribute or hasattr(module, attribute)
