"""What BuildKit's services have in common: from a client's request to a result, and out with it."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace

import msgspec

from api.errors import InvalidArgument
from engine.builder.build import build as run_build
from engine.builder.buildkit.builds import Builds, ClientBuild
from engine.builder.buildkit.client import SessionClient
from engine.builder.buildkit.frontend_attributes import Asked, read_attributes
from engine.builder.buildkit.llb_results import result_of, to_reference
from engine.builder.buildkit.llb_sources import RemoteFiles, read_remote, with_remote
from engine.builder.buildkit.readable_refs import LookedInto
from engine.builder.buildkit.sessions import Sessions
from engine.builder.client import BuildClient
from engine.builder.env import BuildEnv
from engine.builder.exporters.export import export
from engine.builder.plan.options import CONTEXT
from engine.builder.plan.steps import RemoteFile
from engine.builder.requests import BuildResult, CacheEntry, Export
from engine.builder.sources.fetch import SourceFetcher
from engine.builder.subrequests import run_subrequest
from engine.core.images.platform import format_platform
from protos.buildkit.control_pb2 import CacheOptions, SolveRequest
from protos.buildkit.gateway_pb2 import RefMap, Result
from protos.buildkit.operations_pb2 import Definition

_CONFIG = "containerimage.config"


@dataclass(frozen=True, slots=True, kw_only=True)
class Solver:
    """Runs the builds of clients."""

    env: BuildEnv
    builds: Builds
    sessions: Sessions

    async def solve(
        self,
        build: ClientBuild,
        frontend: str,
        attributes: Mapping[str, str],
        inputs: Mapping[str, Definition],
    ) -> Result:
        """Build what a Dockerfile describes, and name the result.

        inputs: results that attributes speak of as `input:KEY`.
        Errors:  those of `read_attributes` and of `engine.build.build`.
        """
        results = {key: result_of(each) for key, each in inputs.items()}
        remote = {key: read_remote(inputs[key]) for key, result in results.items() if not result}
        asked = read_attributes(
            build.ref,
            frontend,
            with_remote(attributes, remote),
            build.request.Entitlements,
            self.env.images.platform,
        )
        images = {key: self.builds.result(result)[1] for key, result in results.items() if result}
        request = replace(
            asked.request,
            inputs=images,
            cache_from=_cache_imports(build.request.Cache, asked.request.cache_from),
            cache_to=_cache_exports(build.request.Cache),
        )
        async with self._client(build, asked) as client:
            if asked.question:
                pending = run_subrequest(self.env, request, client, build.journal, asked.question)
                return Result(metadata=await build.work(pending))
            built = await build.work(run_build(self.env, request, client, build.journal))
        return _named(
            build, built, is_multi_platform=asked.is_multi_platform or built.is_multi_platform
        )

    async def fetch(self, build: ClientBuild, wanted: RemoteFiles) -> Result:
        """Fetch files that the client can read until the build ends. Errors: as `SourceFetcher`."""
        async with self._client(build) as client:
            sources = SourceFetcher(self.env, client, build.journal)
            build.lent.callback(sources.close)
            fetching = (
                sources.tree(RemoteFile(wanted.address, wanted.checksum))
                if wanted.name
                else sources.context(wanted.address, wanted.name)
            )
            tree = await build.work(fetching)
        name = f"{build.ref}/files/{len(build.files)}"
        build.files[name] = LookedInto(tree.root, wanted.name)
        return Result(ref=to_reference(name))

    async def export(self, build: ClientBuild, result: Result) -> dict[str, str]:
        """Bring a result to where the client wants it; return what it is told about that.

        Errors:  those of `engine.build.export`.
        """
        chosen = {ref.id for ref in (result.ref, *result.refs.refs.values()) if ref.id}
        names = [*(each for each in build.results if each in chosen)]
        names += sorted(chosen.difference(names))
        exports = read_exports(build.request)
        found = [self.builds.result(name) for name in names]
        if not found or not (exports or found[0][0].cache_to):
            return {}
        built = replace(
            found[0][0],
            images=tuple(image for _, image in found),
            is_multi_platform=bool(result.refs.refs),
        )
        async with self._client(build) as client:
            return await build.work(export(self.env, built, exports, client, build.journal))

    @asynccontextmanager
    async def _client(
        self, build: ClientBuild, asked: Asked | None = None
    ) -> AsyncIterator[BuildClient]:
        """Lend the client of a build; a context that it sends as a tar is received first."""
        if not build.request.Session:
            if asked and (asked.upload or asked.request.dockerfile_dir != CONTEXT):
                raise InvalidArgument("could not access local files without session")
            async with self.env.uploads.receive(None, {}) as without_files:
                yield without_files
            return
        sessions = asked.sessions if asked else {}
        client = SessionClient(
            session=await self.sessions.find(build.request.Session),
            cache_dirs=self.env.cache_dirs,
            others={folder: await self.sessions.find(each) for folder, each in sessions.items()},
            hints=asked.hints if asked else {},
        )
        if asked is None or not asked.upload:
            yield client
            return
        async with self.env.uploads.receive(client.upload(asked.upload), {}) as uploaded:
            yield replace(client, uploaded=uploaded)


def _named(build: ClientBuild, built: BuildResult, *, is_multi_platform: bool) -> Result:
    """Return a result as clients refer to it: one image, or several by platform."""
    refs = [to_reference(name) for name in build.keep(built)]
    configs = [msgspec.json.encode(image.target.config) for image in built.images]
    if len(refs) == 1 and not is_multi_platform:
        return Result(ref=refs[0], metadata={_CONFIG: configs[0]})
    platforms = [image.target.platform for image in built.images]
    keys = [format_platform(each) for each in platforms]
    listed = [{"ID": key, "Platform": each} for key, each in zip(keys, platforms, strict=True)]
    return Result(
        refs=RefMap(refs=dict(zip(keys, refs, strict=True))),
        metadata={
            "refs.platforms": msgspec.json.encode({"Platforms": listed}),
            **{f"{_CONFIG}/{key}": config for key, config in zip(keys, configs, strict=True)},
        },
    )


def read_exports(request: SolveRequest) -> list[Export]:
    """Return a build's exporters, of the current field or else of the deprecated one."""
    listed = [(each.Type, each.Attrs) for each in request.Exporters]
    if not listed and request.ExporterDeprecated:
        listed = [(request.ExporterDeprecated, request.ExporterAttrsDeprecated)]
    return [
        Export(kind=kind, attributes=dict(attributes), index=index)
        for index, (kind, attributes) in enumerate(listed)
        if kind != "cacheonly"
    ]


def _cache_exports(cache: CacheOptions) -> tuple[CacheEntry, ...]:
    entries = [CacheEntry(kind=each.Type, attributes=dict(each.Attrs)) for each in cache.Exports]
    if cache.ExportRefDeprecated:
        attributes = {**cache.ExportAttrsDeprecated, "ref": cache.ExportRefDeprecated}
        entries.append(CacheEntry(kind="registry", attributes=attributes))
    return tuple(entries)


def _cache_imports(cache: CacheOptions, known: Sequence[CacheEntry]) -> tuple[CacheEntry, ...]:
    """Return the frontend's cache imports, and the request's that do not repeat them."""
    entries = [CacheEntry(kind=each.Type, attributes=dict(each.Attrs)) for each in cache.Imports]
    entries += [
        CacheEntry(kind="registry", attributes={"ref": ref}) for ref in cache.ImportRefsDeprecated
    ]
    return (*known, *(each for each in entries if each not in known))
