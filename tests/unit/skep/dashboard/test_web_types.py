"""The page's TypeScript types follow the API's Structs."""

from __future__ import annotations

import runpy
from pathlib import Path

import pytest

from skep.api.types import containers, tasks


def test_generated_types_are_up_to_date() -> None:
    script = runpy.run_path(str(Path(__file__).parents[4] / "packaging/dashboard_types.py"))

    assert script["TARGET"].read_text() == script["render"](), "run make dashboard"


def test_two_types_of_one_name_are_refused() -> None:
    script = runpy.run_path(str(Path(__file__).parents[4] / "packaging/dashboard_types.py"))

    with pytest.raises(ValueError, match="share a name: RestartPolicy"):
        script["render"]([containers.RestartPolicy, tasks.RestartPolicy])
