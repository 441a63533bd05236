"""The builds of a stack's deploy: their plan, and the messages of one build. Not in Docker's API.

A build runs on a hijacked connection. Each message is MessagePack, after its length in four bytes:

    client                          node
    BuildStart            ───►
                          ◄───      MissingFiles      once for each local context, in order
    FileChunk ...         ───►
                          ◄───      StepState, StepOutput, BuildWarning, CredentialsRequest ...
    CredentialsReply ...  ───►
                          ◄───      BuildSucceeded or BuildFailed

The node also sends a `Heartbeat` at intervals. Closing the connection cancels the build.
"""

from __future__ import annotations

from typing import Annotated, Final

from msgspec import DecodeError, Meta, Struct, field, json, msgpack

from skep.api.types.nodes import Platform
from skep.api.types.registry import AuthConfig

BUILD_PATH: Final = "/skep/build"
MAIN_CONTEXT: Final = "context"
UNKNOWN_SOURCE: Final = "unknown"  # in `skep.built-from`; it matches no source
PROMOTED_PREFIX: Final = "promoted-"  # before a source that has another stack's key
HEARTBEAT_INTERVAL_S: Final = 10.0
LENGTH_BYTES: Final = 4
MAX_MESSAGE_BYTES: Final = 64 << 20
MAX_CONTEXT_FILES: Final = 300_000
MAX_VOLUME_PATHS: Final = 32
MAX_LISTED_HOLDERS: Final = 100
MAX_SECRET_BYTES: Final = 500 << 10  # BuildKit's limit

_IMAGE_DIGITS: Final = 12


class BuildConsumer(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A service that runs a build's image, with its placement constraints."""

    Name: str
    Repository: str
    Constraints: list[str] = field(default_factory=list)


class BuildQuery(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A build to plan.

    Inputs:     a digest of its files and options.
    Settings:   a digest of each option, by its key in the compose file.
    Platforms:  the platforms that the compose file allows; empty for all.
    Bases:      the positions of the earlier builds whose images this build uses.
    NodeIDs:    the nodes that have its base image, if no registry does.
    """

    Inputs: str
    Services: list[BuildConsumer]
    Settings: dict[str, str] = field(default_factory=dict)
    Platforms: list[str] = field(default_factory=list)
    Bases: list[int] = field(default_factory=list)
    NodeIDs: Annotated[list[str], Meta(max_length=MAX_LISTED_HOLDERS)] = field(default_factory=list)


class BuildPlanRequest(Struct, frozen=True, kw_only=True):
    """The body of a request for the plan of a stack's builds. `NodeID` is the preferred node."""

    Builds: list[BuildQuery]
    NodeID: str = ""


class DeployedBuild(Struct, frozen=True, kw_only=True):
    """The image that an earlier deploy has built for a service.

    Label:        the service's label `skep.built-from`.
    IsCurrent:    the image has the same inputs, and covers the platforms that the service needs.
    IsAvailable:  a node that is not down has the image.
    HasOtherKey:  the label was made with an earlier root key, so the inputs cannot be compared.
    Records:      the labels that describe the image's content.
    """

    Digest: str
    Label: str
    Platforms: list[Platform]
    IsCurrent: bool = False
    IsAvailable: bool = False
    HasOtherKey: bool = False
    Records: dict[str, str] = field(default_factory=dict)


class PlannedBuild(Struct, frozen=True, kw_only=True):
    """The platforms of a build, and the node that would run it.

    Source:    the digest of the inputs under a key of the cluster, which services may show.
    Problem:   why no node can run the build.
    Deployed:  the images of earlier builds, by service.
    HasBases:  the node also builds the query's bases. A leader before 0.5.0 never sets it.
    AcceptsRecords:  all managers know the labels of `DeployedBuild.Records`.
    Settings:  the value of `skep.built-with`; "" unless all managers know that label.
    """

    Source: str
    Platforms: list[str]
    NodeID: str = ""
    Node: str = ""
    Problem: str = ""
    Deployed: dict[str, DeployedBuild] = field(default_factory=dict)
    HasBases: bool = False
    AcceptsRecords: bool = False
    Settings: str = ""


class BuiltSettings(Struct, frozen=True, array_like=True):
    """The value of `skep.built-with`. The digests are under the cluster's key with this id."""

    KeyID: str
    Digests: dict[str, str]


def list_differing_settings(built: str, wanted: str) -> list[str] | None:
    """Return the settings in which two values of `skep.built-with` differ; None if unknown."""
    try:
        first, second = (json.decode(label, type=BuiltSettings) for label in (built, wanted))
    except DecodeError:
        return None
    different = first.Digests.items() ^ second.Digests.items()
    return sorted({name for name, _ in different}) if first.KeyID == second.KeyID else None


def format_built_from(source: str, image_digest: str) -> str:
    """Return the value of `skep.built-from`. It names the image, which an update may replace."""
    return f"{source}:{image_digest.partition(':')[2][:_IMAGE_DIGITS]}"


def is_built_from(label: str, image_digest: str) -> bool:
    """Return whether a value of `skep.built-from` describes the image with this digest."""
    return label == format_built_from(label.partition(":")[0], image_digest)


class ContextEntry(Struct, frozen=True, array_like=True, gc=False):
    """A file, directory or symbolic link. A directory precedes its entries, which are sorted.

    Mode:     the type and the permissions, as in `st_mode`.
    Content:  a file's SHA-256 hash, or a link's target.
    """

    Path: bytes
    Mode: int
    Size: int
    ModifiedNs: int
    Content: bytes


class LocalContext(Struct, frozen=True):
    """A directory of the client, without its ignored files.

    Paths:  the patterns that selected the entries; empty if the list is complete.
    """

    Name: str
    Entries: list[ContextEntry]
    Paths: tuple[str, ...] = ()


class BuildSettings(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The options of a build.

    Remote:         the URL of the main context, unless that is local.
    Dockerfile:     its name in messages, and its path in a remote context.
    NamedContexts:  each is `local:NAME`, `docker-image://REF` or a URL.
    Hosts:          (name, address) pairs for /etc/hosts.
    Ulimits:        (name, soft, hard) triples.
    """

    Remote: str = ""
    Dockerfile: str = "Dockerfile"
    Target: str = ""
    Args: dict[str, str] = field(default_factory=dict)
    Labels: dict[str, str] = field(default_factory=dict)
    NamedContexts: dict[str, str] = field(default_factory=dict)
    Network: str = ""
    Hosts: tuple[tuple[str, str], ...] = ()
    CacheFrom: tuple[str, ...] = ()
    ShmBytes: int = 0
    Ulimits: tuple[tuple[str, int, int], ...] = ()
    NoCache: bool = False
    Pull: bool = False


class BuildStart(Struct, frozen=True, kw_only=True, tag="start"):
    """The first message. `Dockerfile` is the file's content; None if it is in a remote context.

    Images:       the pinned reference that replaces each of these full names. The build fails if
                  it reads a name with an empty value, which the deploy builds in no fixed order.
    Reuse:        a pinned image that makes the build unnecessary, if the node has all platforms.
    VolumePaths:  the paths at which the image's services mount volumes.
    """

    Settings: BuildSettings
    Platforms: list[str]
    Dockerfile: bytes | None
    Contexts: list[LocalContext]
    Secrets: dict[str, bytes]
    Images: dict[str, str] = field(default_factory=dict)
    Reuse: str = ""
    VolumePaths: list[str] = field(default_factory=list)


class MissingFiles(Struct, frozen=True, tag="missing"):
    """The positions of the entries whose content the client must send, in this order."""

    Indexes: list[int]


class FileChunk(Struct, frozen=True, tag="chunk"):
    """A part of a missing file. A chunk without data ends the file."""

    Data: bytes


class CredentialsRequest(Struct, frozen=True, tag="credentials?"):
    """A request for the client's credentials for a registry."""

    Registry: str


class CredentialsReply(Struct, frozen=True, tag="credentials"):
    """The answer to the oldest open `CredentialsRequest`."""

    Auth: AuthConfig | None


class StepState(Struct, frozen=True, kw_only=True, omit_defaults=True, tag="step"):
    """A step that has started or ended. An internal step is not an instruction of a Dockerfile."""

    ID: str
    Name: str
    IsInternal: bool = False
    IsCached: bool = False
    IsDone: bool = False
    HasFailed: bool = False


class StepOutput(Struct, frozen=True, tag="output"):
    """Output of a step's command."""

    ID: str
    Data: bytes


class BuildWarning(Struct, frozen=True, tag="warning"):
    """A warning about the Dockerfile or an option."""

    Message: str


class Heartbeat(Struct, frozen=True, tag="heartbeat"):
    """Shows the client, and any proxy, that a silent build is still running."""


class VolumeFiles(Struct, frozen=True, array_like=True):
    """The digest of an image's files under a volume. `IsDeclared` marks the image's `VOLUME`."""

    Path: str
    Digest: str
    IsDeclared: bool


def format_built_files(files: list[VolumeFiles]) -> str:
    """Return the value of `skep.built-files`."""
    return json.encode(files).decode() if files else ""


def parse_built_files(label: str) -> list[VolumeFiles]:
    """Return the entries of `skep.built-files`; none if the label is missing or invalid."""
    try:
        return json.decode(label, type=list[VolumeFiles])[:MAX_VOLUME_PATHS]
    except DecodeError:
        return []


class BuildSucceeded(Struct, frozen=True, tag="succeeded"):
    """The last message of a successful build, with the digest by which services pin its image."""

    Digest: str
    Files: list[VolumeFiles] = field(default_factory=list)


class BuildFailed(Struct, frozen=True, kw_only=True, omit_defaults=True, tag="failed"):
    """The last message of a failed build.

    Line:               the line of the Dockerfile that failed; 0 if there is none.
    NeedsWholeContext:  the build reads paths that `LocalContext.Paths` does not select.
    """

    Message: str
    Line: int = 0
    NeedsWholeContext: bool = False


ClientMessage = BuildStart | FileChunk | CredentialsReply
NodeMessage = (
    MissingFiles
    | CredentialsRequest
    | StepState
    | StepOutput
    | BuildWarning
    | Heartbeat
    | BuildSucceeded
    | BuildFailed
)


def pack_message(message: ClientMessage | NodeMessage) -> bytes:
    """Return a message with its length."""
    content = msgpack.encode(message)
    return len(content).to_bytes(LENGTH_BYTES) + content
