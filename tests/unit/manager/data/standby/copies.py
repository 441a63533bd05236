"""Volumes with standby copies, on the simulated cluster."""

from manager.data.standby.core.passes import record_pass
from manager.data.standby.core.placement import store_placement
from skep.api.ids import new_object_id
from skep.api.types.containers import Mount, VolumeOptions

STANDBY = {"skep.standby": "5s"}


def volume(labels, name="shop_data", target="/data"):
    return Mount(
        Type="volume", Source=name, Target=target, VolumeOptions=VolumeOptions(Labels=labels)
    )


def place(world):
    """Store the placement and a pass of each copy; return the copies that are not outdated."""

    def change(tx):
        store_placement(tx, new_object_id)
        for copy in [*tx.standby_copies]:
            record_pass(tx, copy.id, tx.now_ns)

    world.call(world.env.store.update(change))
    return [copy for copy in world.view.standby_copies if not copy.is_outdated]
