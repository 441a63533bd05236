"""The configuration blob of an image, and the chain ids of its layers.

Source:  OCI image spec 1.1, config.md; Docker's format adds a few fields.
"""

from __future__ import annotations

import hashlib
from collections.abc import Sequence

import msgspec
from msgspec import Struct, field

from skep.api.errors import InvalidArgument
from skep.api.go_json import convert_like_go
from skep.api.types.containers import ContainerConfig
from skep.registry.core.digest import is_canonical
from skep.registry.core.manifest import OciPlatform

MAX_CONFIG_BYTES = 8 << 20


class ConfigRootFS(Struct, frozen=True):
    """The diff ids of the image's layers, base first."""

    diff_ids: list[str] = field(default_factory=list)
    type: str = "layers"


class History(Struct, frozen=True, omit_defaults=True, kw_only=True):
    """One step of the image's history; a step with `empty_layer` created no layer."""

    created: str = ""
    created_by: str = ""
    author: str = ""
    comment: str = ""
    empty_layer: bool = False


class ImageConfigFile(Struct, frozen=True, omit_defaults=True, kw_only=True):
    """The fields of an image's config blob that the engine uses."""

    created: str = ""
    author: str = ""
    comment: str = ""
    architecture: str = ""
    variant: str = ""
    os: str = ""
    os_version: str = field(default="", name="os.version")
    docker_version: str = ""
    config: ContainerConfig = field(default_factory=ContainerConfig)
    rootfs: ConfigRootFS = field(default_factory=ConfigRootFS)
    history: list[History] = field(default_factory=list)

    @property
    def platform(self) -> OciPlatform:
        """The platform that the image runs on."""
        return OciPlatform(os=self.os, architecture=self.architecture, variant=self.variant)


def parse_image_config(document: bytes) -> ImageConfigFile:
    """Parse a configuration blob; keys are case-insensitive, and null counts as absent.

    Errors:  InvalidArgument if it is malformed, too large, not for Linux, or has a diff id that is
             not sha256.
    """
    if len(document) > MAX_CONFIG_BYTES:
        raise InvalidArgument(f"image configuration is larger than {MAX_CONFIG_BYTES} bytes")
    try:
        config: ImageConfigFile = convert_like_go(msgspec.json.decode(document), ImageConfigFile)
    except (msgspec.MsgspecError, RecursionError) as error:
        raise InvalidArgument(f"malformed image configuration: {error}") from error
    if config.os not in {"", "linux"}:
        raise InvalidArgument(
            f'cannot load {config.os} image on linux: image operating system "{config.os}" cannot '
            "be used on this platform"
        )
    if config.rootfs.type != "layers" or not all(map(is_canonical, config.rootfs.diff_ids)):
        raise InvalidArgument("malformed image configuration: rootfs is not a list of layers")
    return config


def encode_config(config: ImageConfigFile) -> bytes:
    """Encode a configuration deterministically, so that equal content has the same digest."""
    return msgspec.json.encode(config, order="sorted")


def chain_id(parent: str | None, diff_id: str) -> str:
    """Return the chain id of a layer over its parent chain (None at the base).

    Source:  OCI image spec, config.md, "Layer ChainID".
    """
    if parent is None:
        return diff_id
    return f"sha256:{hashlib.sha256(f'{parent} {diff_id}'.encode()).hexdigest()}"


def chain_ids(diff_ids: Sequence[str]) -> list[str]:
    """Return the chain ids of a stack of layers, base first."""
    chains: list[str] = []
    parent: str | None = None
    for diff_id in diff_ids:
        parent = chain_id(parent, diff_id)
        chains.append(parent)
    return chains
