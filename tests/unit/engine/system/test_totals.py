"""Sums of disk usage."""

from __future__ import annotations

from engine.system.totals import sum_images
from skep.api.types.images import ImageSummary


async def test_shared_layers_are_reclaimable_only_with_the_last_image() -> None:
    """Layers of an image in use are not reclaimable, even if unused images share them."""
    used = ImageSummary(Created=0, Id="a", Labels=None, RepoDigests=[], RepoTags=[], Size=70,
                        SharedSize=50, Containers=1)  # fmt: skip
    free = ImageSummary(Created=0, Id="b", Labels=None, RepoDigests=[], RepoTags=[], Size=80,
                        SharedSize=50, Containers=0)  # fmt: skip

    usage = sum_images([used, free], layers_size=100, used_size=70)

    assert (usage.active, usage.size, usage.reclaimable) == (1, 100, 30)
