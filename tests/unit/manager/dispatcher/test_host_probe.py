"""The probe of a silent node's machine."""

from manager.dispatcher.host_probe import is_host_up


async def test_invalid_address_counts_as_unreachable() -> None:
    """A node reports its own address, and an error would end the leader's failure detector."""
    assert not await is_host_up("a..b")
