"""Assert that `skep network doctor` reports no problems."""

from __future__ import annotations

from collections.abc import Sequence

from tests.integration.cluster.host import Host
from tests.support.waiting import wait_until

_NO_PROBLEMS = "The networks match the managers' state.\n"


def wait_until_doctor_passes(hosts: Sequence[Host]) -> None:
    """Wait until the doctor passes on every host; on timeout, fail with its last output."""
    for host in hosts:
        outputs: list[str] = []

        def has_passed_monitoring(host: Host = host, outputs: list[str] = outputs) -> bool:
            outputs.append(host.skep("network", "doctor", check=False))
            return outputs[-1] == _NO_PROBLEMS

        try:
            wait_until(has_passed_monitoring, f"the doctor to pass on {host.hostname}", 30)
        except AssertionError as error:
            raise AssertionError(f"{error}: {outputs[-1]}") from None
