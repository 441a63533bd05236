"""Pull images from a registry."""

from __future__ import annotations

from contextlib import ExitStack
from functools import partial

from msgspec import Struct
from msgspec.structs import replace

from engine.images import pull_attestations
from engine.images.add_platform import combine_platforms, merge_index
from engine.images.core.image_config import parse_image_config
from engine.images.core.image_names import check_not_ambiguous
from engine.images.core.platform import format_platform, matches_platform, parse_platform
from engine.images.core.pull_plan import (
    LayerPlan,
    plan_layers,
)
from engine.images.create_index import store_document, store_image_entry
from engine.images.env import ImagesEnv
from engine.images.fetch import DownloadBlob, download_blob, fetch_layer
from engine.images.manifests import generate_manifest
from engine.images.ports import Layer
from engine.images.progress import NO_PROGRESS, ProgressOutput
from engine.images.record import ImageRecord, IndexEntry, IndexRecord
from engine.images.register import create_record, put_image, single_chunk, with_registry_manifest
from engine.images.release import release
from engine.images.resolve import ResolvedImage, ResolvedIndex, resolve_image
from engine.images.reuse import may_reuse_blob
from engine.images.tag import tag_index
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import InvalidArgument, NoSpaceLeft, NotFound
from skep.api.ids import short_id
from skep.api.references import Reference, is_digest, parse_normalized
from skep.api.types.registry import AuthConfig
from skep.process.tasks import run_concurrently
from skep.registry.core.manifest import (
    Descriptor,
    OciPlatform,
)
from skep.registry.credentials import has_credentials
from skep.registry.port import FetchedManifest


class PlatformMismatch(NotFound):
    """The image does not match the requested platform."""

    def __init__(self, reference: Reference, requested: OciPlatform, actual: OciPlatform) -> None:
        super().__init__(
            f"image with reference {reference.familiar} was found but does not match the "
            f"specified platform: wanted {format_platform(requested)}, actual: "
            f"{format_platform(actual)}"
        )


class PullRequest(Struct, frozen=True):
    """The options of a pull; see `pull`.

    platform:    the string that the client sent, or "" for the host's platform.
    download:    replaces the download of layers from the registry.
    layers:      replace the manifest's layers: the same content in another compression.
    local_name:  the tag for an image that is in no registry, which gets no digest reference.
    is_private:  hide the image from scopes, even if it is pulled without credentials.
    expects_policy:  the node has no access policy yet, but is about to get one.
    """

    platform: str
    parsed_platform: OciPlatform
    auth: AuthConfig | None
    keep_other_platforms: bool = False
    with_attestations: bool = False
    download: DownloadBlob | None = None
    layers: list[Descriptor] | None = None
    local_name: str = ""
    is_private: bool = False
    expects_policy: bool = False


async def pull(
    env: ImagesEnv,
    reference: str,
    tag: str,
    platform: str,
    auth: AuthConfig | None,
    progress: ProgressOutput = NO_PROGRESS,
    *,
    keep_other_platforms: bool = False,
    with_attestations: bool = False,
) -> list[ImageRecord]:
    """Pull images, and return their records.

    `tag` may be a digest. If neither `reference` nor `tag` specifies a tag or digest, all tags are
    pulled. No progress is reported until the first manifest is fetched. Previously pulled platforms
    stay under the tag if the registry's index still lists them or `keep_other_platforms` is set.

    Errors:  InvalidArgument, NotFound, Internal (the registry is unreachable or returns an error).
    """
    base_reference = parse_pull_reference(reference, tag)
    await env.check_registry(base_reference.domain)
    request = PullRequest(
        platform,
        parse_platform(platform, env.platform),
        auth,
        keep_other_platforms,
        with_attestations,
    )
    if base_reference.tag or base_reference.digest:
        references = [base_reference]
    else:
        references = [
            base_reference.with_tag(tag_name)
            for tag_name in await env.registry.tags(base_reference, auth)
        ]
    if not references:
        raise NotFound(f"repository {base_reference.familiar_name} has no tags")
    first_manifest = await env.registry.manifest(references[0], auth)
    return await _pull_all(env, references, first_manifest, request, progress)


def parse_pull_reference(reference: str, tag: str) -> Reference:
    """Combine the `fromImage` and `tag` parameters into a reference. Errors: InvalidReference."""
    base_reference = check_not_ambiguous(parse_normalized(reference.removesuffix(":")))
    if not tag:
        return base_reference
    repository = base_reference.bare()
    return repository.with_digest(tag) if is_digest(tag) else repository.with_tag(tag)


async def _pull_all(
    env: ImagesEnv,
    references: list[Reference],
    first_manifest: FetchedManifest,
    request: PullRequest,
    progress: ProgressOutput,
) -> list[ImageRecord]:
    records: list[ImageRecord] = []
    is_newer = False
    fetched: FetchedManifest | None = first_manifest
    for reference in references:
        progress.report_message(f"Pulling from {reference.path}", reference.digest or reference.tag)
        fetched = fetched or await env.registry.manifest(reference, request.auth)
        resolved = await resolve_image(
            env, env.registry, reference, fetched, request.parsed_platform, request.auth
        )
        record, has_changed = await pull_resolved(env, reference, resolved, request, progress)
        records.append(record)
        is_newer |= has_changed
        progress.report_message(f"Digest: {fetched.digest}")
        fetched = None
    name = references[0].familiar if len(references) == 1 else references[0].familiar_name
    status = "Downloaded newer image for" if is_newer else "Image is up to date for"
    progress.report_message(f"Status: {status} {name}")
    return records


async def pull_resolved(
    env: ImagesEnv,
    reference: Reference,
    resolved: ResolvedImage,
    request: PullRequest,
    progress: ProgressOutput = NO_PROGRESS,
) -> tuple[ImageRecord, bool]:
    """Pull one image; return its record, and whether the reference is new or has changed."""
    manifest = replace(resolved.manifest, layers=request.layers or resolved.manifest.layers)
    config = parse_image_config(resolved.config)
    if request.platform and not matches_platform(config.platform, request.parsed_platform):
        raise PlatformMismatch(reference, request.parsed_platform, config.platform)
    plans = plan_layers(
        manifest,
        config.rootfs.diff_ids,
        lambda chain: env.store.layer(chain) is not None and env.snapshotter.has_layer(chain),
        lambda digest: may_reuse_blob(env, reference, digest),
    )
    names = [request.local_name or str(reference.bare().with_digest(resolved.root_digest))]
    if reference.tag and not reference.digest:
        names.append(str(reference))
    previous = env.store.indexes.get(names[-1])
    previous_ids = {env.store.get_image_id(names[-1]), *(previous.images if previous else ())}
    record = await _fetch_image(env, reference, resolved, plans, names, request, progress)
    default_image = env.store.find(env.store.get_image_id(names[-1]) or "")
    if default_image and default_image.platform != record.platform:
        progress.report_message(
            f"{reference.familiar} defaults to {format_platform(default_image.platform)}: "
            f"select the pulled image with --platform {format_platform(record.platform)}"
        )
    env.events.publish(
        "image",
        "pull",
        reference.familiar,
        {**(record.config.Labels or {}), "name": reference.familiar_name},
        env.event_owner,
    )
    return record, record.id not in previous_ids


async def _fetch_image(
    env: ImagesEnv,
    reference: Reference,
    resolved: ResolvedImage,
    plans: list[LayerPlan],
    names: list[str],
    request: PullRequest,
    progress: ProgressOutput,
) -> ImageRecord:
    """Fetch the missing blobs, and register the image.

    On failure, newly unpacked layers are removed. Fully downloaded blobs are kept for the next
    attempt, unless the registry sent invalid data or the disk is full.
    """
    config_digest = resolved.manifest.config.digest
    blobs = [resolved.digest, config_digest, *(plan.blob.digest for plan in plans)]
    chains = [plan.chain_id for plan in plans]
    try:
        with env.store.holding([*blobs, *chains]), ExitStack() as holds:
            layer_digests = _select_layer_blobs(env, reference, plans)
            layers = await _fetch_layers(env, reference, plans, layer_digests, request, progress)
            await env.blobs.ingest(
                single_chunk(resolved.config), config_digest, len(resolved.config)
            )
            matches_manifest = layer_digests == [blob.digest for blob in resolved.manifest.layers]
            manifest_digest = resolved.digest if matches_manifest else ""
            if request.local_name and not resolved.index and matches_manifest:
                manifest_digest = _omit_generated(env, resolved)
            if manifest_digest:
                await env.blobs.ingest(
                    single_chunk(resolved.document), resolved.digest, len(resolved.document)
                )
            image = await create_record(
                env, config_digest, manifest_digest, layers, layer_digests, holds
            )
            if not matches_manifest and (resolved.index or not request.local_name):
                image = await with_registry_manifest(
                    env, image, resolved.document, resolved.digest, holds
                )
            entries = []
            if index := resolved.index:
                entries.append(await _store_entry(env, index, image, manifest_digest, holds))
                if index.attestations and request.with_attestations:
                    entries += await pull_attestations.pull_attestations(
                        env, names[0], index.attestations, request.auth, progress, holds
                    )
            # Lock the repository, so that concurrent pulls of different platforms do not overwrite
            # each other's index entries.
            async with env.store.named_lock(f"name {reference.name}"):
                merged = (
                    merge_index(env, index.descriptor, entries, names, holds) if index else None
                )
                return await _register_image(env, image, layers, merged, names, request, holds)
    except BaseException as error:
        discard_blobs = isinstance(error, InvalidArgument | NoSpaceLeft)
        await release(env, blobs if discard_blobs else [], chains)
        raise


def _omit_generated(env: ImagesEnv, resolved: ResolvedImage) -> str:
    """Return the digest of a local image's manifest; "" if its node has only generated it.

    A built image has no stored manifest. Storing one here would change the image's local digest.
    """
    manifest = resolved.manifest
    layer_digests = [layer.digest for layer in manifest.layers]
    image = ImageRecord(id=manifest.config.digest, layer_digests=layer_digests)
    return "" if generate_manifest(env, image, {})[1] == resolved.document else resolved.digest


async def _store_entry(
    env: ImagesEnv,
    index: ResolvedIndex,
    image: ImageRecord,
    manifest_digest: str,
    holds: ExitStack,
) -> IndexEntry:
    """Store an index document, and return the pulled image's entry in it.

    `manifest_digest` is "" if the stored layer blobs differ from the registry's manifest.
    """
    await store_document(env, index.document, holds, index.descriptor.digest)
    if manifest_digest:
        blobs = [manifest_digest, image.config_digest or image.id, *image.layer_digests]
        return IndexEntry(descriptor=index.entry, blobs=blobs, image=image.id)
    entry = await store_image_entry(env, image, index.entry.platform or image.platform, holds)
    return replace(entry, original=index.entry)


async def _register_image(
    env: ImagesEnv,
    image: ImageRecord,
    layers: list[Layer],
    index: IndexRecord | None,
    names: list[str],
    request: PullRequest,
    holds: ExitStack,
) -> ImageRecord:
    """Register a pulled image, and point its digest reference and tag at it or at its index."""
    digest_name, *tags = names
    combined = None
    # Don't combine platforms for restricted users: a pulled tag must not resolve to a local build.
    if tags and request.keep_other_platforms and env.access is UNRESTRICTED:
        combined = await combine_platforms(env, tags[0], image, index, holds)
    names = [digest_name] if combined else names
    has_policy = request.expects_policy or env.store.has_policy()
    is_private = has_policy and (request.is_private or has_credentials(request.auth))
    if index is None or index.image == image.id:
        image = await put_image(env, image, layers, names, index, is_private=is_private)
    else:
        await put_image(env, image, layers, [], is_private=is_private)
        await tag_index(env, index, names)
    if combined:
        await tag_index(env, combined, tags)
    return image


def _select_layer_blobs(env: ImagesEnv, reference: Reference, plans: list[LayerPlan]) -> list[str]:
    """Return the digest of the blob to use for each layer.

    If a layer is already unpacked from a different blob (loaded from an archive, or compressed
    differently), that blob is reused and nothing is downloaded.
    """
    reusable_chains = {plan.chain_id for plan in plans if plan.is_unpacked and not plan.is_fetched}
    blobs_by_chain = {
        chain: image.layer_digests[index]
        for image in env.store.list_reusable(reference.name)
        for index, chain in enumerate(image.chain_ids)
        if chain in reusable_chains and env.blobs.has(image.layer_digests[index])
    }
    return [blobs_by_chain.get(plan.chain_id, plan.blob.digest) for plan in plans]


async def _fetch_layers(
    env: ImagesEnv,
    reference: Reference,
    plans: list[LayerPlan],
    layer_digests: list[str],
    request: PullRequest,
    progress: ProgressOutput,
) -> list[Layer]:
    """Fetch and unpack the missing layers in parallel, and return all of the image's layers."""
    layers: dict[int, Layer] = {}
    missing: list[int] = []
    for index, plan in enumerate(plans):
        record = env.store.layer(plan.chain_id)
        is_stored = may_reuse_blob(env, reference, layer_digests[index], plan.diff_id)
        if plan.is_unpacked and record is not None and is_stored:
            layers[index] = Layer(record.diff_id, record.chain_id, record.size)
            progress.report_step("Already exists", short_id(plan.blob.digest))
        else:
            progress.report_step("Pulling fs layer", short_id(plan.blob.digest))
            missing.append(index)
    download = request.download or partial(download_blob, env, reference, request.auth)
    fetched = await run_concurrently(
        *(fetch_layer(env, reference, plans[index], download, progress) for index in missing)
    )
    layers.update(zip(missing, fetched, strict=True))
    return [layers[index] for index in range(len(plans))]
