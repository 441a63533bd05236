"""The simulated cluster for the tests of secrets."""

from tests.unit.manager.stacks.conftest import shop  # noqa: F401 - a fixture
