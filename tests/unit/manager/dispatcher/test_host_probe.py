"""The probe of a silent node's machine."""

import resource

from manager.dispatcher.host_probe import is_host_up


async def test_invalid_address_counts_as_unreachable() -> None:
    """A node reports its own address, and an error would end the leader's failure detector."""
    assert await is_host_up("a..b") is False


async def test_probe_without_a_free_descriptor_has_no_result() -> None:
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (0, limits[1]))
    try:
        result = await is_host_up("127.0.0.1")
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)

    assert result is None
