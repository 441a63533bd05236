"""A plan: the steps of a build as a graph, and what each result's image shall say.

Everything is filled in here: variables, working directories, users, names. A step that works on
files makes a new tree on top of the tree of its `base`; the executor decides whether it must run.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from engine.builder.dockerfile.instructions import LineRange
from engine.core.images.image_config import ImageConfigFile
from engine.core.images.manifest import Platform


@dataclass(frozen=True, slots=True, kw_only=True)
class BaseImage:
    """An image that FROM, COPY --from or a mount stands on, found and unpacked.

    `reference` is as the Dockerfile means it, in full; `digest` of its manifest or configuration.
    """

    reference: str
    digest: str
    chain_ids: tuple[str, ...]
    config: ImageConfigFile


@dataclass(frozen=True, slots=True)
class ImageRequest:
    """A reference in full, and the platform it is wanted for, written `linux/arm/v7`.

    A named context that is no image of a registry is wanted by its own address: `input:KEY`,
    `oci-layout://…`. `lines` are those of the instruction that names it first.
    """

    reference: str
    platform: str
    lines: LineRange = field(default=LineRange(0, 0), compare=False)


@dataclass(frozen=True, slots=True)
class MissingImages:
    """What must be found before a plan can be made; then ask again with these."""

    requests: tuple[ImageRequest, ...]


# Where files come from.


@dataclass(frozen=True, slots=True)
class StepFiles:
    """The tree that a step made."""

    step: str


@dataclass(frozen=True, slots=True)
class LocalFiles:
    """A folder of the client by its name among the local ones ("context", "dockerfile", …)."""

    name: str


@dataclass(frozen=True, slots=True)
class InlineFiles:
    """Here-documents: names and contents, variables filled in. `mode` is that of each file."""

    files: tuple[tuple[str, bytes], ...]
    mode: int = 0o644


@dataclass(frozen=True, slots=True)
class RemoteFile:
    """A file behind an http address, its name there, and its checksum if the user gave one."""

    url: str
    checksum: str = ""


@dataclass(frozen=True, slots=True)
class GitFiles:
    """A repository's tree: `url` with its fragment (`#ref:folder`)."""

    url: str
    keep_git_dir: bool = False
    checksum: str = ""


Source = StepFiles | LocalFiles | InlineFiles | RemoteFile | GitFiles


# What a step does.


@dataclass(frozen=True, slots=True, kw_only=True)
class UseImage:
    """Stand on the layers of an image, base first; () is the empty tree of `scratch`."""

    reference: str
    chain_ids: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Mount:
    """A `--mount` of a RUN, defaults filled in.

    `kind` is bind, cache, tmpfs, secret or ssh. `source` and `source_path` say what a bind shows or
    a new cache is filled with. `id` names caches, secrets and ssh agents. `variable` is the
    environment variable that gets a secret instead of a file (`target` may be "" then).
    """

    kind: str
    target: str
    source: Source | None = None
    source_path: str = "/"
    read_only: bool = False
    id: str = ""
    sharing: str = "shared"
    is_required: bool = False
    mode: int = 0o755
    uid: int = 0
    gid: int = 0
    size_bytes: int = 0
    variable: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class RunCommand:
    """Run a command in the tree; its here-documents are part of what the shell reads.

    `network` is "" (the build's default), "none" or "host"; `environment` are `NAME=value`.
    `proxies` are variables too, but none that the cache looks at: those of the client's proxies
    that no ARG names.
    """

    arguments: tuple[str, ...]
    environment: tuple[str, ...] = ()
    proxies: tuple[str, ...] = ()
    directory: str = "/"
    user: str = ""
    mounts: tuple[Mount, ...] = ()
    network: str = ""
    is_privileged: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class CopyPart:
    """Files of one source: paths with wildcards, as the user wrote them."""

    source: Source
    paths: tuple[str, ...] = ("/",)


@dataclass(frozen=True, slots=True, kw_only=True)
class CopyFiles:
    """Put files into the tree.

    `destination` is absolute; with a slash at its end it is a directory. `owner` is the text of
    `--chown`, to be looked up in the tree: all that is copied gets it, and directories made for it.
    With "" copied entries keep their owners (0:0 in a client's folder) and new directories are 0:0.
    A copied directory gives its content, not its own mode. `mode` is the text of `--chmod`.
    `unpack` True unpacks archives, None only local ones. `is_link`: the layer stands alone,
    whatever is below it, and no link in the destination is followed.
    """

    parts: tuple[CopyPart, ...]
    destination: str
    owner: str = ""
    mode: str = ""
    exclude: tuple[str, ...] = ()
    keeps_parents: bool = False
    is_link: bool = False
    is_add: bool = False
    unpack: bool | None = False


@dataclass(frozen=True, slots=True, kw_only=True)
class MakeDirectory:
    """WORKDIR: make a directory, owned by the stage's user, if it is not there."""

    path: str
    user: str = ""


Action = UseImage | RunCommand | CopyFiles | MakeDirectory


@dataclass(frozen=True, slots=True, kw_only=True)
class BuildStep:
    """One node of the graph.

    `id` is `sha256:<64 hex>` of the definition, the same in the next build of an unchanged file;
    `name` is what clients show (`[build 2/4] RUN make`); `base` the step whose tree it changes.
    `stage` is the alias or number of its stage.
    """

    id: str
    name: str
    action: Action
    base: str | None = None
    stage: str = ""
    lines: LineRange = LineRange(0, 0)  # noqa: RUF009 a frozen value
    ignores_cache: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class BuildTarget:
    """One image to build: the step that produces its rootfs (None if empty), and its config.

    `config` lacks only the creation time, the layers and the history timestamps. After the base
    image's history, each entry without `empty_layer` corresponds to a step in `layers`, in order.
    `epoch_s` is SOURCE_DATE_EPOCH, if set: no timestamp in the image is later. `sbom_step` is the
    step that generates the SBOM, if one was requested.
    """

    platform: Platform
    rootfs_step: str | None
    config: ImageConfigFile
    layers: tuple[str, ...] = ()
    base_digest: str = ""
    epoch_s: int | None = None
    sbom_step: str | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class BuildPlan:
    """Steps in an order in which they may run, each after those it needs.

    `local_paths` says which paths of each local folder are read; () means all of it. `stages` are
    the stages before the target, if the options ask for their images.
    """

    steps: tuple[BuildStep, ...]
    targets: tuple[BuildTarget, ...]
    stages: tuple[BuildTarget, ...] = ()
    local_paths: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
