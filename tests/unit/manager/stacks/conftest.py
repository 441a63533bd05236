"""The simulated cluster for the tests of stacks."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.unit.manager.stacks.harness import Shop


@pytest.fixture
def shop() -> Iterator[Shop]:
    cluster = Shop()
    yield cluster
    cluster.close()
