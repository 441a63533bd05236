"""What a request to create a container may not say."""

from __future__ import annotations

import pytest

from api.errors import InvalidArgument
from api.types.containers import ContainerConfig, HostConfig, LogConfig
from engine.core.containers.create_checks import check

SETTLED = HostConfig(LogConfig=LogConfig("json-file"))


@pytest.mark.parametrize("name", ["my_app", "stack_web-1", "-x-", "a b", "h" * 64, "ü" * 32])
def test_host_names_are_limited_by_their_length_alone(name: str) -> None:
    """The names of a stack's services have underscores, and serve as host names."""
    check(ContainerConfig(Hostname=name), SETTLED)


@pytest.mark.parametrize("name", ["h" * 65, "ü" * 33, "a\0", "a\n1.2.3.4 b"])
def test_a_host_name_that_the_kernel_or_the_hosts_file_cannot_hold_is_refused(name: str) -> None:
    """sethostname(2) takes 64 bytes."""
    with pytest.raises(InvalidArgument, match="invalid hostname"):
        check(ContainerConfig(Hostname=name), SETTLED)


def test_too_many_mounts_are_refused_with_the_limit() -> None:
    host_config = HostConfig(Binds=[f"/a:/{number}" for number in range(2001)])

    with pytest.raises(InvalidArgument, match="2001 mounts are too many: the limit is 2000"):
        check(ContainerConfig(), host_config)
