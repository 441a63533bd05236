"""A daemon with an access policy."""

from collections.abc import AsyncIterator

import pytest

from tests.fakes.node_api import NodeApi


@pytest.fixture
async def api() -> AsyncIterator[NodeApi]:
    api = await NodeApi.boot()
    yield api
    await api.daemon.kill()
