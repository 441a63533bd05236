"""A process pays nothing for libraries, or parts of them, that it does not use."""

import subprocess
import sys

import pytest


@pytest.mark.parametrize("entry", ["agent.daemon", "manager.__main__, manager.wiring"])
def test_daemons_load_nothing_that_the_extra_installs(entry):
    code = f"import sys, {entry}; print(*(name for name, module in sys.modules.items() if module))"
    installed = {"rich", "email_validator", "dns", "jwt", "markdown_it", "sigstore", "tuf"}

    loaded = subprocess.check_output([sys.executable, "-c", code], text=True).split()

    assert installed.intersection(loaded) == set()


@pytest.mark.parametrize(
    ("module", "expression", "expected"),
    [
        ("fastapi", "fastapi.FastAPI.__module__", "fastapi.applications"),
        ("prometheus_client", "prometheus_client.generate_latest.__name__", "generate_latest"),
        ("uvicorn", "uvicorn.Server.__module__", "uvicorn.server"),
        ("gzip", "gzip.decompress(gzip.compress(b'text'))", "b'text'"),
        ("logging.config", "logging.config.dictConfig.__name__", "dictConfig"),
    ],
)
def test_deferred_module_loads_at_its_first_use(module, expression, expected):
    code = f"import manager, {module}; print({expression})"

    assert subprocess.check_output([sys.executable, "-c", code], text=True).strip() == expected
