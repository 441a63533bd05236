"""The simulated cluster for the tests of scopes."""

from tests.unit.manager.access.conftest import teams  # noqa: F401 - a fixture
