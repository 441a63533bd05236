"""Settings for all tests: the Hypothesis profile, the garbage collector, and soak skips."""

from __future__ import annotations

import gc
import os
import sys
from contextlib import closing

import pytest
import structlog
from hypothesis import HealthCheck, settings

from tests.support.examples import IS_LONG, scaled
from tests.support.forking.launcher import LAUNCHER
from tests.support.source_packages import import_source

pytest_plugins = [
    f"tests.suite.{name}"
    for name in ("namespaces", "workers", "tiers", "order", "skips", "leftovers", "durations")
] + ["tests.suite.full_run.plugin"]

# Without this, a failed `assert` in a harness shows no values, and CI's summary no cause.
pytest.register_assert_rewrite(
    *(f"tests.{name}" for name in ("consensus", "formats", "integration", "manual", "stateful")),
    "tests.sim.cluster.services",
    "tests.unit",
)

# A busy machine makes inputs late and tests slow: time is measured in bench/, not asserted here.
# `make test` draws the same examples on every run; `make test-long` searches for new ones.
settings.register_profile(
    "skep",
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow],
    max_examples=scaled(100),
    derandomize=not IS_LONG,
    database=None,
    print_blob=True,
)
settings.load_profile("skep")

# Log tracebacks as the daemon does. By default structlog renders them with rich, which the extra
# `sigstore` installs, and blocks the event loop for a second each time.
structlog.configure(
    processors=[
        *structlog.get_config()["processors"][:-1],
        structlog.dev.ConsoleRenderer(
            colors=False, exception_formatter=structlog.dev.plain_traceback
        ),
    ]
)

# The workers, and the hundreds of daemons and managers that tests start, share cached bytecode.
os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
sys.dont_write_bytecode = False


@pytest.fixture(scope="session")
def shared_swarm():
    """Provide the worker's swarm to the fixture `swarm`, in every folder."""
    from tests.integration.cluster.shared_swarm import SharedSwarm  # noqa: PLC0415 - slow to import

    with closing(SharedSwarm()) as swarm:
        yield swarm


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Fork the test's daemons and managers, unless its file or the run asks for real starts."""
    needs_real_start = getattr(getattr(item, "module", None), "NEEDS_REAL_START", False)
    LAUNCHER.is_enabled = not (needs_real_start or os.environ.get("SKEP_TEST_REAL_STARTS"))


def pytest_unconfigure() -> None:
    LAUNCHER.close()


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Lift the time limit for `make test-long`, and skip soak tests in other runs."""
    for item in items if IS_LONG else ():
        item.add_marker(pytest.mark.timeout(0), append=False)
    for item in items:
        if item.get_closest_marker("soak") and not os.environ.get("SKEP_SOAK"):
            item.add_marker(pytest.mark.skip(reason="takes minutes: make test-soak"))


def pytest_collection_finish(session: pytest.Session) -> None:
    """Import the whole source before the first property test.

    Hypothesis draws constants from the imported modules. The examples would otherwise depend on the
    tests that a worker has run before.
    """
    if any(item.get_closest_marker("hypothesis") for item in session.items):
        import_source()


@pytest.hookimpl(wrapper=True)
def pytest_collection():
    """Keep the garbage collector from walking the modules and tests, which are never garbage."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.collect()
        gc.freeze()
        gc.set_threshold(20_000)  # the simulated clusters create many short-lived objects
        gc.enable()
