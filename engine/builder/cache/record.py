"""What the builder keeps between builds."""

from __future__ import annotations

from msgspec import Struct, field

Tree = tuple[str, ...]
"""A stack of layers, base first: chain IDs for image layers, cache record IDs for built ones."""


class StepRecord(Struct, frozen=True, kw_only=True):
    """The layer that a step made, and the cache keys by which later builds find it.

    `id` names the layer, `sha256:` and 64 random hex digits. Once an image needed it, `diff_id` and
    `chain_id` are its names there, and the last is where its files are. `below` are the layers that
    it stands on, base first: chain ids of images, and ids of other records; `sources` are the trees
    of other steps that were read, in the same form. `name` is the step's, as clients were shown it;
    `size` is in bytes, times are since the epoch.
    An image without a name has its layers here, too: `id` is the chain id then, `blob` their blob.
    """

    id: str
    name: str = ""
    keys: list[str] = field(default_factory=list)
    below: list[str] = field(default_factory=list)
    sources: list[list[str]] = field(default_factory=list)
    size: int = 0
    created_ns: int = 0
    used_ns: int = 0
    uses: int = 0
    diff_id: str = ""
    chain_id: str = ""
    blob: str = ""

    @property
    def place(self) -> str:
        """The name by which the layer is on disk."""
        return self.chain_id or self.id


COPY_OF = "copy of\0"  # no id of a mount has such a character


class CacheFolderRecord(Struct, frozen=True, kw_only=True):
    """A directory that is kept from build to build; `folder` is its name on disk.

    `cache_id` is the `id=` of a `RUN --mount=type=cache`, or `COPY_OF` and which folder of which
    client it is a copy of. Several may have the same id: each is for one build at a time then.
    """

    folder: str
    cache_id: str
    size: int = 0
    created_ns: int = 0
    used_ns: int = 0
    uses: int = 0
