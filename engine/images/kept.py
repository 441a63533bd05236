"""The images that this node keeps for its swarm, because they are in no registry."""

from __future__ import annotations

from collections.abc import Collection

from engine.ports.records import RecordChange, Records


class KeptImages:
    """A durable set of image ids, which no clean-up may remove: `image_id in store.kept`."""

    def __init__(self, records: Records) -> None:
        self._records = records
        self._ids: set[str] = set()

    def __contains__(self, image_id: str) -> bool:
        return image_id in self._ids

    async def load(self) -> None:
        """Load the ids, so that they are protected before the node has reached a manager."""
        self._ids = set(await self._records.load("kept image"))

    async def replace(self, image_ids: Collection[str]) -> None:
        """Keep exactly these images. New ids are protected at once. Errors: Internal."""
        old_ids, new_ids = self._ids, set(image_ids)
        if old_ids == new_ids:
            return
        self._ids = old_ids | new_ids
        changes = [
            RecordChange("kept image", image_id, b"" if image_id in new_ids else None)
            for image_id in old_ids ^ new_ids
        ]
        try:
            await self._records.apply(changes)
        except BaseException:
            self._ids = old_ids  # so that the next call writes the changes again
            raise
        self._ids = new_ids
