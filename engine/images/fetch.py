"""Fetch one layer of a pull: download, verify, unpack, and report progress."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial

from engine.images.core.pull_plan import LayerPlan
from engine.images.env import ImagesEnv
from engine.images.ports import Layer
from engine.images.progress import ProgressBar, ProgressOutput
from engine.images.register import LayerBlob, unpack_layer
from engine.images.reuse import may_reuse_blob
from engine.images.transfers import ReportBytes
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import InvalidArgument
from skep.api.ids import short_id
from skep.api.references import Reference
from skep.api.types.registry import AuthConfig
from skep.process.tasks import finish_in_thread
from skep.registry.core.manifest import Descriptor

DownloadBlob = Callable[[Descriptor, str, ReportBytes], Awaitable[None]]
"""Downloads, verifies and stores a blob. The arguments are the last three of `download_blob`."""


async def fetch_layer(
    env: ImagesEnv,
    reference: Reference,
    plan: LayerPlan,
    download: DownloadBlob,
    progress: ProgressOutput,
) -> Layer:
    """Download a layer's blob if it is missing, unpack it, and return the layer.

    Errors:  InvalidArgument (wrong digest), and errors of the registry and the snapshotter.
    """
    layer_id = short_id(plan.blob.digest)
    digest = plan.blob.digest
    if not may_reuse_blob(env, reference, digest) or env.blobs.size(digest) < plan.blob.size:
        bar = ProgressBar(
            progress, layer_id, plan.blob.size, "Downloading", final_status="Verifying Checksum"
        )
        # Under access control, deduplicate downloads only within one namespace and repository.
        # Otherwise a restricted user could get another repository's content, or an error caused by
        # another user's credentials.
        source = "" if env.access is UNRESTRICTED else f"{env.namespace}/{reference.name}"
        await env.transfers.run_or_join(digest + source, partial(download, plan.blob, source), bar)
    progress.report_step("Download complete", layer_id)

    def report_extracting(count: int) -> None:
        progress.report_bytes("Extracting", layer_id, count, plan.blob.size)

    blob = LayerBlob(plan.blob.digest, plan.diff_id)
    layer = await unpack_layer(env, plan.parent, blob, report_extracting)
    progress.report_step("Pull complete", layer_id)
    return layer


async def download_blob(
    env: ImagesEnv,
    reference: Reference,
    auth: AuthConfig | None,
    blob: Descriptor,
    source: str,
    report: ReportBytes,
) -> None:
    """Download a blob from the registry, verify it, and store it.

    A resumed download with a wrong digest is retried once from the start: the earlier partial
    download may have been corrupt. `source` is the namespace and repository of a restricted user's
    download; if it is set, a failed download is discarded, not resumed.
    """
    path, resumed_at = env.blobs.partial(blob.digest, source)
    try:
        await env.registry.download(reference, blob, auth, path, report)
    except BaseException:
        if source:
            await finish_in_thread(path.unlink, missing_ok=True)
        raise
    try:
        await env.blobs.commit_partial(blob.digest, blob.size, source)
    except InvalidArgument:
        if resumed_at == 0:
            raise
        await download_blob(env, reference, auth, blob, source, report)
