"""A build plan: the graph of steps (BuildKit's LLB), and the config of each resulting image.

Variables, working directories, users and names are already resolved. A step creates a snapshot on
top of the snapshot of its `base`; the solver decides whether it runs or is cached.

The class names and field names of sources, actions and `Mount` are hashed into cache keys and
vertex digests. Renaming them invalidates every build cache.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from engine.builder.dockerfile.instructions import LineRange
from engine.images.core.image_config import ImageConfigFile
from skep.registry.core.manifest import OciPlatform


@dataclass(frozen=True, slots=True, kw_only=True)
class BaseImage:
    """A resolved and unpacked image that FROM, `COPY --from` or a mount uses.

    `reference` is fully qualified. `digest` is the manifest digest if known, else the image ID.
    """

    reference: str
    digest: str
    chain_ids: tuple[str, ...]
    config: ImageConfigFile


@dataclass(frozen=True, slots=True)
class ImageRequest:
    """An image to resolve: a fully qualified reference, and a platform such as `linux/arm/v7`.

    A named context that is not a registry image uses its URL as the reference: `input:KEY`,
    `oci-layout://…`. `lines` is the location of the first instruction that refers to the image.
    """

    reference: str
    platform: str
    lines: LineRange = field(default=LineRange(0, 0), compare=False)


@dataclass(frozen=True, slots=True)
class MissingImages:
    """The images that the caller must resolve before it calls the planner again."""

    requests: tuple[ImageRequest, ...]


# Sources of files.


@dataclass(frozen=True, slots=True)
class StepFiles:
    """The snapshot that a step produced."""

    step: str


@dataclass(frozen=True, slots=True)
class LocalFiles:
    """A local context of the client, by name ("context", "dockerfile", …)."""

    name: str


@dataclass(frozen=True, slots=True)
class InlineFiles:
    """Here-documents: names and expanded contents. `mode` applies to every file."""

    files: tuple[tuple[str, bytes], ...]
    mode: int = 0o644


@dataclass(frozen=True, slots=True)
class RemoteFile:
    """A file at an HTTP URL, with the checksum that the user specified, if any."""

    url: str
    checksum: str = ""


@dataclass(frozen=True, slots=True)
class GitFiles:
    """A Git checkout. `url` includes the fragment (`#ref:subdir`)."""

    url: str
    keep_git_dir: bool = False
    checksum: str = ""


Source = StepFiles | LocalFiles | InlineFiles | RemoteFile | GitFiles


# Actions of steps.


@dataclass(frozen=True, slots=True, kw_only=True)
class UseImage:
    """Start from an image's layers. `chain_ids` lists them lowest first; `scratch` has none."""

    reference: str
    chain_ids: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Mount:
    """A `--mount` of a RUN, with defaults applied.

    `kind` is bind, cache, tmpfs, secret or ssh. `source` and `source_path` select the files to
    bind-mount, or the initial contents of a cache. `id` names a cache, secret or SSH agent.
    `variable` is the environment variable that receives a secret; `target` may then be "".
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
    """Run a command (BuildKit's ExecOp). Here-documents are part of the shell script.

    `network` is "" (the build's default), "none" or "host". `environment` holds `NAME=value`.
    `proxies` are the proxy variables from build arguments, which are not part of the cache key.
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
    """Files to copy from one source. The paths may contain wildcards."""

    source: Source
    paths: tuple[str, ...] = ("/",)


@dataclass(frozen=True, slots=True, kw_only=True)
class CopyFiles:
    """Copy files into the snapshot (BuildKit's FileOp).

    `destination` is absolute; a trailing slash marks a directory. Copying a directory copies its
    contents, but not its own mode. `mode` is the value of `--chmod`.

    `owner` is the value of `--chown`, looked up in the base snapshot. It applies to all copied
    entries and new directories. If it is "", copied entries keep their owners (0:0 in a local
    context) and new directories get 0:0.

    `unpack` is True to unpack all archives, or None to unpack only local archives. With `is_link`
    (`COPY --link`), the layer is independent of the lower layers, and symlinks in the destination
    are not followed. `keeps_parents` is `COPY --parents`; `is_add` marks an ADD instruction.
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
    """Create the directory of a WORKDIR if it is missing, owned by the stage's user."""

    path: str
    user: str = ""


Action = UseImage | RunCommand | CopyFiles | MakeDirectory


@dataclass(frozen=True, slots=True, kw_only=True)
class BuildStep:
    """A vertex of the build graph.

    `id` is the `sha256:` digest of its definition, stable across builds of an unchanged Dockerfile.
    `name` is shown by clients (`[build 2/4] RUN make`). `base` is the step whose snapshot it
    extends. `stage` is the alias or index of its stage. `ignores_cache` forces it to run.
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

    `config` is complete except for the creation time, the layers and the history timestamps. Its
    history starts with the base image's entries. Each later entry without `empty_layer`
    corresponds to a step in `layers`, in order.
    `epoch_s` is SOURCE_DATE_EPOCH, if set: no timestamp in the image is later. `sbom_step` is the
    step that generates the SBOM, if one was requested.
    """

    platform: OciPlatform
    rootfs_step: str | None
    config: ImageConfigFile
    layers: tuple[str, ...] = ()
    base_digest: str = ""
    epoch_s: int | None = None
    sbom_step: str | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class BuildPlan:
    """The steps of a build in topological order, and the images to create.

    `local_paths` lists the paths read from each local context; () means everything. `stages` are
    the stages before the target, if the options request images for them.
    """

    steps: tuple[BuildStep, ...]
    targets: tuple[BuildTarget, ...]
    stages: tuple[BuildTarget, ...] = ()
    local_paths: Mapping[str, tuple[str, ...]] = field(default_factory=dict)


def list_inputs(action: Action) -> tuple[CopyPart, ...]:
    """Return the files that an action reads besides its own rootfs, in cache key order."""
    match action:
        case CopyFiles(parts=parts):
            return parts
        case RunCommand(mounts=mounts):
            return tuple(
                CopyPart(source=mount.source, paths=(mount.source_path,))
                for mount in mounts
                if mount.source is not None
            )
        case UseImage() | MakeDirectory():
            return ()
