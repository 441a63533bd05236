"""Commands with random input and output, while the daemon and monitors are killed."""

from __future__ import annotations

import asyncio
import math

from tests.integration.node.node import Node
from tests.streams.soak import Soak


def test_no_output_and_no_exit_code_is_lost(killable_daemon: Node) -> None:
    """Run a short `python -m tests.streams`, which defines what counts as lost."""
    soak = Soak(killable_daemon, seed=7, pace_s=1)

    asyncio.run(soak.run(range(16), math.inf, workers=4))

    assert soak.failures == []
    assert soak.ends.total() == 16
