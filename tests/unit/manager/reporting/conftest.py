"""The simulated cluster for the tests of statistics."""

from tests.unit.manager.monitoring.stats.conftest import harness  # noqa: F401 - a fixture
