"""The simulated cluster for the tests of promotions."""

from tests.unit.manager.stacks.conftest import shop

__all__ = ["shop"]
