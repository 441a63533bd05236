"""What `skep network doctor` says on every host."""

from __future__ import annotations

from collections.abc import Sequence

from tests.integration.cluster.host import Host
from tests.integration.node.node import wait_until

_NO_PROBLEMS = "The networks match the managers' state.\n"


def wait_until_doctor_passes(hosts: Sequence[Host]) -> None:
    """Wait until the doctor finds nothing anywhere; fail with what it found last."""
    for host in hosts:
        said: list[str] = []

        def is_sound(host: Host = host, said: list[str] = said) -> bool:
            said.append(host.skep("network", "doctor", check=False))
            return said[-1] == _NO_PROBLEMS

        try:
            wait_until(is_sound, f"{host.hostname} to be sound", 30)
        except AssertionError as error:
            raise AssertionError(f"{error}: {said[-1]}") from None
