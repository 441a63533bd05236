"""A simulated cluster whose service `web` uses a synced certificate and key."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from manager.services.create import create_service
from tests.stateful import synced
from tests.stateful.cluster import Cluster
from tests.stateful.specs import KINDS


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    cluster = Cluster()
    synced.put_pair(cluster, 1)
    cluster.call(create_service(cluster.env, synced.with_pair(cluster, KINDS["plain"])))
    cluster.wait(60)  # until the simulated leader has marked its own node as down
    yield cluster
    cluster.close()
