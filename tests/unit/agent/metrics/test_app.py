"""Where measurements are served."""

from __future__ import annotations

import pytest

from agent.startup.config import build_config
from agent.swarm_wiring import open_metrics_listeners
from skep.api.http.listeners import CannotListen


def test_an_address_of_another_machine_is_refused_before_anything_begins() -> None:
    """The engine would else have to be taken down again."""
    assert open_metrics_listeners(build_config({})) == []
    with pytest.raises(CannotListen, match=r"203\.0\.113\.1:9323"):
        open_metrics_listeners(build_config({"metrics-addr": "203.0.113.1:9323"}))
