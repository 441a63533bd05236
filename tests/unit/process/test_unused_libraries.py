"""The extra `sigstore` costs a process that does not use it nothing."""

import subprocess
import sys

import pytest


@pytest.mark.parametrize("entry", ["agent.daemon", "manager.__main__, manager.wiring"])
def test_daemons_load_nothing_that_the_extra_installs(entry):
    code = f"import sys, {entry}; print(*(name for name, module in sys.modules.items() if module))"
    installed = {"rich", "email_validator", "dns", "jwt", "markdown_it", "sigstore", "tuf"}

    loaded = subprocess.check_output([sys.executable, "-c", code], text=True).split()

    assert installed.intersection(loaded) == set()
