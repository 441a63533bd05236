"""Run a month as tests, one for each step."""

import tempfile
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from tests.apps.cluster import run_cluster
from tests.apps.images import build_images
from tests.apps.judge import Month
from tests.apps.month import STEPS, first_deploy
from tests.apps.report import forget_outcomes, store_outcome
from tests.integration.cluster.gateway import needs_haproxy
from tests.integration.cluster.pebble import needs_pebble
from tests.manual.conftest import needs_hosts


class KnownFaultError(AssertionError):
    """A step has shown the faults that its application expects, and no other."""


@contextmanager
def prepare_month(application):
    build_images(application.folder, application.versions)  # before the nodes need the processors
    with (
        tempfile.TemporaryDirectory(prefix="laptop-") as folder,
        run_cluster(application, Path(folder)) as cluster,
        closing(Month(application, cluster, Path(folder))) as month,
    ):
        yield month


@needs_hosts
@needs_haproxy
@needs_pebble
@pytest.mark.timeout(3600)
class MonthTests:
    """The base of the test class in each application's folder, which sets `application`."""

    def pytest_generate_tests(self, metafunc):
        steps = [step for step in STEPS if step.applies(self.application)]
        metafunc.parametrize("step", steps, ids=lambda step: step.__name__)

    @pytest.fixture(scope="class")
    @classmethod
    def month(cls):
        forget_outcomes(cls.application)
        with prepare_month(cls.application) as month:
            yield month

    def test_step(self, month, step, request):
        assert month.is_open or step is first_deploy, "an earlier step has ended the month"
        faults = self.application.faults.get(step.__name__, ())
        if faults:
            reason = "; ".join(fault.cause for fault in faults)
            request.applymarker(
                pytest.mark.xfail(reason=reason, raises=KnownFaultError, strict=True)
            )

        outcome = month.run_step(step)

        store_outcome(self.application, step.__name__, outcome)
        unknown = [x for x in outcome.problems if not any(fault.shows_in(x) for fault in faults)]
        assert not unknown, "\n\n".join(unknown)
        gone = [fault for fault in faults if not any(map(fault.shows_in, outcome.problems))]
        assert not gone, "these faults are no longer seen, so remove them from the application"
        if outcome.problems:
            raise KnownFaultError("\n\n".join(outcome.problems))
