"""The capabilities of log plugins."""

import pytest

from engine.plugins.logs.driver import supports_read_logs
from tests.fakes.plugins import FakePlugin, FakePlugins


@pytest.mark.parametrize(
    ("response", "expected"), [({"Cap": {"ReadLogs": True}}, True), ({}, False), (None, False)]
)
async def test_read_logs_is_optional(response, expected):
    handlers = {} if response is None else {"LogDriver.Capabilities": lambda _: response}
    plugins = FakePlugins(FakePlugin("loki", "LogDriver", handlers=handlers))

    assert await supports_read_logs(plugins, "loki") == expected
