"""Validation of container create requests."""

from __future__ import annotations

import pytest

from engine.containers.core.create_checks import check
from skep.api.errors import InvalidArgument
from skep.api.types.containers import ContainerConfig, HostConfig, LogConfig

HOST_CONFIG = HostConfig(LogConfig=LogConfig("json-file"))


@pytest.mark.parametrize("name", ["my_app", "stack_web-1", "-x-", "a b", "h" * 64, "ü" * 32])
def test_hostname_is_limited_only_by_length(name: str) -> None:
    """The names of stack services contain underscores, and serve as hostnames."""
    check(ContainerConfig(Hostname=name), HOST_CONFIG)


@pytest.mark.parametrize("name", ["h" * 65, "ü" * 33, "a\0", "a\n1.2.3.4 b"])
def test_hostname_too_long_or_with_nul_or_newline_is_refused(name: str) -> None:
    """sethostname(2) takes 64 bytes."""
    with pytest.raises(InvalidArgument, match="invalid hostname"):
        check(ContainerConfig(Hostname=name), HOST_CONFIG)


def test_too_many_mounts_are_refused_with_the_limit() -> None:
    host_config = HostConfig(Binds=[f"/a:/{number}" for number in range(2001)])

    with pytest.raises(InvalidArgument, match="2001 mounts are too many: the limit is 2000"):
        check(ContainerConfig(), host_config)
