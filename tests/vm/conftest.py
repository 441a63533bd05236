"""Keep these tests off real hosts: they load security policies and reload systemd."""

import os

import pytest


def pytest_runtest_setup() -> None:
    if not os.environ.get("SKEP_TEST_VM"):
        pytest.skip("runs only in the guest of `make test-vm`")
