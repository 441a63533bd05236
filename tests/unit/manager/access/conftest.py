"""The simulated cluster for the tests of admission and placement."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.unit.manager.access.admission.harness import Teams


@pytest.fixture
def teams() -> Iterator[Teams]:
    cluster = Teams()
    yield cluster
    cluster.close()
