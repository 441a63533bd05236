"""Create an image from an uploaded or remote root filesystem tarball (`docker import`)."""

from __future__ import annotations

import re
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import aclosing
from dataclasses import dataclass, replace
from urllib.parse import urlsplit

from engine.images.core.image_config import ConfigRootFS, History, ImageConfigFile, encode_config
from engine.images.core.image_names import parse_new_tag
from engine.images.env import ImagesEnv
from engine.images.events import publish_event
from engine.images.progress import NO_PROGRESS, ProgressOutput
from engine.images.record import ImageRecord
from engine.images.register import LayerBlob, register_image, single_chunk, unpack_layer
from engine.images.release import release
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import Internal, InvalidArgument, NotFound, SkepError
from skep.api.references import parse_normalized
from skep.api.types.containers import ContainerConfig
from skep.api.url_credentials import strip_credentials
from skep.process.times import to_api_time
from skep.registry.core.manifest import OciPlatform
from skep.registry.session import translate_errors
from skep.registry.url_client import UrlClient, check_status

_MAX_BYTES = 100 << 30
_BAD_ESCAPE = re.compile(r"%(?![0-9A-Fa-f]{2})")
_QUERY = re.compile(r"[?#]\S*")  # the query of a signed URL contains its token


@dataclass(frozen=True, slots=True)
class ImportSpec:
    """Properties of the new image: its name (or ""), comment and configuration.

    `apply_changes` applies the Dockerfile instructions of `--change` to the config. The API route
    supplies it, because the Dockerfile parser belongs to a higher layer.
    """

    repository: str = ""
    tag: str = ""
    message: str = ""
    apply_changes: Callable[[ContainerConfig], ContainerConfig] = lambda config: config
    platform: OciPlatform | None = None


async def import_image(
    env: ImagesEnv, chunks: AsyncIterator[bytes], spec: ImportSpec
) -> ImageRecord:
    """Import a tar (plain, gzip, bzip2, xz or zstd) as a one-layer image.

    Errors:  InvalidArgument (tar, name, changes), Internal (disk).
    """
    references = [str(parse_new_tag(spec.repository, spec.tag))] if spec.repository else []
    env.check_names(map(parse_normalized, references))
    config = spec.apply_changes(ContainerConfig())

    digest, _ = await env.blobs.ingest_uncompressed(chunks)
    document = _build_config(env, spec, config, digest)
    config_digest = ""
    try:
        with env.store.holding([digest]):
            config_digest, _ = await env.blobs.ingest(single_chunk(document))
            layer = await unpack_layer(env, None, LayerBlob(digest, digest))
            image = await register_image(env, config_digest, "", [layer], [digest], references)
    except BaseException:
        await release(env, filter(None, [digest, config_digest]), [digest])
        raise
    publish_event(env, "import", image)
    return image


def _build_config(env: ImagesEnv, spec: ImportSpec, config: ContainerConfig, diff_id: str) -> bytes:
    created = to_api_time(env.clock.now_ns())
    comment = spec.message or "Imported from -"
    platform = spec.platform or env.platform
    return encode_config(
        ImageConfigFile(
            created=created,
            comment=comment,
            architecture=platform.architecture,
            variant=platform.variant,
            os=platform.os,
            config=config,
            rootfs=ConfigRootFS([diff_id]),
            history=[History(created=created, comment=comment)],
        )
    )


async def import_url(
    env: ImagesEnv,
    source: str,
    spec: ImportSpec,
    progress: ProgressOutput = NO_PROGRESS,
    max_bytes: int = _MAX_BYTES,
) -> ImageRecord:
    """Import a tarball from a URL.

    The URL's credentials and query string are redacted from messages and the image history.

    Errors:  as `import_image`; PermissionDenied, NotFound, Internal (download failed).
    """
    url = _parse_source(source)
    if env.access is not UNRESTRICTED:
        env.access.check_url_import()
    public_url = _QUERY.sub("", strip_credentials(url))
    spec = replace(spec, message=spec.message or f"Imported from {public_url}")
    async with aclosing(_download(url, public_url, progress, max_bytes)) as chunks:
        return await import_image(env, chunks, spec)


def _parse_source(source: str) -> str:
    """Parse the `fromSrc` parameter as a URL, defaulting to http. Errors: InvalidArgument."""
    url = source if "://" in source else f"http://{source}"
    try:
        parts = urlsplit(url)
        is_url = parts.scheme in {"http", "https"} and parts.hostname and parts.port != 0
    except ValueError:
        is_url = False
    if not is_url or not source.isprintable() or " " in source or _BAD_ESCAPE.search(source):
        # Omit the source from the message: a password in a malformed URL cannot be redacted.
        raise InvalidArgument("invalid source: it is neither - nor an http address")
    return url


async def _download(
    url: str, public_url: str, progress: ProgressOutput, max_bytes: int
) -> AsyncGenerator[bytes]:
    try:
        with translate_errors(public_url):
            async with UrlClient().open(url, {}) as response:
                check_status(public_url, response)
                progress.report_message(f"Downloading from {public_url}")
                received, total = 0, response.content_length or 0
                async for chunk in response.content.iter_any():
                    received += len(chunk)
                    if max(received, total) > max_bytes:
                        raise InvalidArgument(f"{public_url} is larger than {max_bytes} bytes")
                    progress.report_bytes("Importing", "", received, total)
                    yield chunk
    except NotFound:
        raise
    except SkepError as error:
        # Some errors from the HTTP library include the URL, so redact its query.
        error_type = InvalidArgument if isinstance(error, InvalidArgument) else Internal
        raise error_type(_QUERY.sub("", error.message)) from None
