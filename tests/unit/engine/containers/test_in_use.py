"""Track which images are in use by containers."""

from __future__ import annotations

from engine.containers.core.container_state import LifecycleState
from engine.containers.in_use import create_image_ref_lister
from engine.containers.record import ContainerRecord
from engine.containers.store import ContainerStore
from engine.images.env import ContainerImageRef
from skep.api.types.containers import ContainerConfig, HostConfig
from tests.fakes.records import FakeRecords

IMAGE = f"sha256:{'a' * 64}"
RECORD = ContainerRecord(
    id="c", name="c", created_ns=0, image_id=IMAGE, image_ref="a", chain_ids=[],
    config=ContainerConfig(), host_config=HostConfig(), path="true", args=[],
    state=LifecycleState(),
)  # fmt: skip


async def test_image_uses_are_cached_until_a_container_changes() -> None:
    """The image list compares results by identity to validate its own cache."""
    store = ContainerStore(FakeRecords())
    uses = create_image_ref_lister(store)

    none = uses()
    store.set(RECORD)
    one = uses()
    same = uses()
    await store.drop("c")
    gone = uses()

    assert (none, one, gone) == ((), (ContainerImageRef("c", IMAGE, running=False),), ())
    assert same is one
