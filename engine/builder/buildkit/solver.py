"""Solve and export builds for the Control and LLBBridge services."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace

import msgspec
from google.protobuf.message import DecodeError

from engine.builder.build import build as run_build
from engine.builder.buildkit.builds import BuildRegistry, ClientBuild
from engine.builder.buildkit.client import SessionClient
from engine.builder.buildkit.frontend_attributes import FrontendRequest, parse_frontend_request
from engine.builder.buildkit.llb_sources import (
    RemoteSource,
    parse_remote_source,
    resolve_remote_inputs,
)
from engine.builder.buildkit.readable_refs import ReadableRef
from engine.builder.buildkit.sessions import SessionManager
from engine.builder.client import BuildClient
from engine.builder.env import BuildEnv
from engine.builder.exporters.export import export
from engine.builder.plan.options import CONTEXT
from engine.builder.plan.steps import RemoteFile
from engine.builder.requests import BuildResult, CacheEntry, Export
from engine.builder.sources.fetch import SourceFetcher
from engine.builder.subrequests import run_subrequest
from engine.images.core.platform import format_platform
from protos.buildkit.control_pb2 import CacheOptions, CacheOptionsEntry, SolveRequest
from protos.buildkit.gateway_pb2 import Ref, RefMap, Result
from protos.buildkit.operations_pb2 import Definition, Input, Op, OpMetadata, SourceOp
from skep.api.errors import InvalidArgument
from skep.registry.core.digest import digest_of

_CONFIG_KEY = "containerimage.config"

_RESULT_SCHEME = "skep-result://"


@dataclass(frozen=True, slots=True, kw_only=True)
class BuildKitSolver:
    """Translates BuildKit requests into builder operations."""

    env: BuildEnv
    builds: BuildRegistry
    sessions: SessionManager

    async def solve(
        self,
        build: ClientBuild,
        frontend: str,
        attributes: Mapping[str, str],
        inputs: Mapping[str, Definition],
        cache_imports: Iterable[CacheOptionsEntry] = (),
    ) -> Result:
        """Build a Dockerfile, and return references to the result.

        `inputs` are the definitions that attributes refer to as `input:KEY`.

        Errors:  see `parse_frontend_request` and `run_build`.
        """
        result_ids = {key: _parse_result_id(definition) for key, definition in inputs.items()}
        remote_sources = {
            key: parse_remote_source(inputs[key])
            for key, result_id in result_ids.items()
            if not result_id
        }
        frontend_request = parse_frontend_request(
            build.ref,
            frontend,
            resolve_remote_inputs(attributes, remote_sources),
            build.request.Entitlements,
            self.env.images.platform,
        )
        images = {
            key: self.builds.get_result(result_id)[1]
            for key, result_id in result_ids.items()
            if result_id
        }
        request = replace(
            frontend_request.request,
            inputs=images,
            cache_from=_merge_cache_imports(
                build.request.Cache, cache_imports, frontend_request.request.cache_from
            ),
            cache_to=_parse_cache_exports(build.request.Cache),
        )
        async with self._open_client(build, frontend_request) as client:
            if frontend_request.subrequest:
                coroutine = run_subrequest(
                    self.env, request, client, build.journal, frontend_request.subrequest
                )
                return Result(metadata=await build.run_task(coroutine))
            build_result = await build.run_task(run_build(self.env, request, client, build.journal))
        return _to_result(
            build,
            build_result,
            is_multi_platform=frontend_request.is_multi_platform or build_result.is_multi_platform,
        )

    async def fetch(self, build: ClientBuild, source: RemoteSource) -> Result:
        """Fetch a remote source for the client to read. Errors: see `SourceFetcher`."""
        async with self._open_client(build) as client:
            fetcher = SourceFetcher(self.env, client, build.journal)
            build.cleanup.callback(fetcher.close)
            coroutine = (
                fetcher.fetch_source(RemoteFile(source.address, source.checksum))
                if source.name
                else fetcher.fetch_context(source.address, source.name)
            )
            tree = await build.run_task(coroutine)
        ref_id = f"{build.ref}/files/{len(build.readable_refs)}"
        build.readable_refs[ref_id] = ReadableRef(tree.root, source.name)
        return Result(ref=_to_reference(ref_id))

    async def export(self, build: ClientBuild, result: Result) -> dict[str, str]:
        """Run the request's exporters on a result, and return the exporter response.

        Errors:  see `exporters.export.export`.
        """
        selected_ids = {ref.id for ref in (result.ref, *result.refs.refs.values()) if ref.id}
        result_ids = [result_id for result_id in build.results_by_id if result_id in selected_ids]
        result_ids += sorted(selected_ids.difference(result_ids))
        exports = parse_exporters(build.request)
        results = [self.builds.get_result(result_id) for result_id in result_ids]
        if not results:
            return {}
        first_result, _ = results[0]
        if not (exports or first_result.cache_to):
            return {}
        build_result = replace(
            first_result,
            images=tuple(image for _, image in results),
            is_multi_platform=bool(result.refs.refs),
        )
        async with self._open_client(build) as client:
            return await build.run_task(
                export(self.env, build_result, exports, client, build.journal)
            )

    @asynccontextmanager
    async def _open_client(
        self, build: ClientBuild, frontend_request: FrontendRequest | None = None
    ) -> AsyncIterator[BuildClient]:
        """Yield the build's `BuildClient`. If the context is a tar upload, it is unpacked first."""
        if not build.request.Session:
            if frontend_request and (
                frontend_request.upload_path or frontend_request.request.dockerfile_dir != CONTEXT
            ):
                raise InvalidArgument("could not access local files without session")
            async with self.env.uploads.receive(None, {}) as empty_client:
                yield empty_client
            return
        session_ids = frontend_request.sessions if frontend_request else {}
        client = SessionClient(
            session=await self.sessions.get(build.request.Session),
            cache_dirs=self.env.cache_dirs,
            other_sessions={
                name: await self.sessions.get(session_id)
                for name, session_id in session_ids.items()
            },
            shared_key_hints=frontend_request.shared_key_hints if frontend_request else {},
        )
        if frontend_request is None or not frontend_request.upload_path:
            yield client
            return
        async with self.env.uploads.receive(
            client.pull_upload(frontend_request.upload_path), {}
        ) as uploaded_context:
            yield replace(client, uploaded_context=uploaded_context)


def _to_result(build: ClientBuild, build_result: BuildResult, *, is_multi_platform: bool) -> Result:
    """Register a result; return a single reference, or one reference per platform."""
    refs = [_to_reference(name) for name in build.add_result(build_result)]
    configs = [msgspec.json.encode(image.target.config) for image in build_result.images]
    if len(refs) == 1 and not is_multi_platform:
        return Result(ref=refs[0], metadata={_CONFIG_KEY: configs[0]})
    platforms = [image.target.platform for image in build_result.images]
    keys = [format_platform(platform) for platform in platforms]
    entries = [
        {"ID": key, "Platform": platform} for key, platform in zip(keys, platforms, strict=True)
    ]
    return Result(
        refs=RefMap(refs=dict(zip(keys, refs, strict=True))),
        metadata={
            "refs.platforms": msgspec.json.encode({"Platforms": entries}),
            **{f"{_CONFIG_KEY}/{key}": config for key, config in zip(keys, configs, strict=True)},
        },
    )


def parse_exporters(request: SolveRequest) -> list[Export]:
    """Return a request's exporters, falling back to the deprecated single-exporter fields."""
    exporters = [(exporter.Type, exporter.Attrs) for exporter in request.Exporters]
    if not exporters and request.ExporterDeprecated:
        exporters = [(request.ExporterDeprecated, request.ExporterAttrsDeprecated)]
    return [
        Export(kind=kind, attributes=dict(attributes), index=index)
        for index, (kind, attributes) in enumerate(exporters)
        if kind != "cacheonly"
    ]


def _parse_cache_exports(cache: CacheOptions) -> tuple[CacheEntry, ...]:
    entries = [CacheEntry(kind=entry.Type, attributes=dict(entry.Attrs)) for entry in cache.Exports]
    if cache.ExportRefDeprecated:
        attributes = {**cache.ExportAttrsDeprecated, "ref": cache.ExportRefDeprecated}
        entries.append(CacheEntry(kind="registry", attributes=attributes))
    return tuple(entries)


def _merge_cache_imports(
    cache: CacheOptions,
    call_imports: Iterable[CacheOptionsEntry],
    frontend_imports: Sequence[CacheEntry],
) -> tuple[CacheEntry, ...]:
    """Return the frontend's cache imports, then the request's, without duplicates."""
    entries = [
        CacheEntry(kind=entry.Type, attributes=dict(entry.Attrs))
        for entry in (*cache.Imports, *call_imports)
    ]
    entries += [
        CacheEntry(kind="registry", attributes={"ref": ref}) for ref in cache.ImportRefsDeprecated
    ]
    merged = list(frontend_imports)
    for entry in entries:
        if entry not in merged:
            merged.append(entry)
    return tuple(merged)


def _to_reference(result_id: str) -> Ref:
    """Return the `Ref` message for a result: its ID, and a definition that represents it.

    BuildKit represents a result as an LLB graph, which clients send back unchanged. Skep uses a
    placeholder graph with a single source operation, whose identifier contains the result's ID.
    """
    reference = Ref(id=result_id)
    getattr(reference, "def").CopyFrom(_to_definition(result_id))
    return reference


def _parse_result_id(definition: Definition) -> str:
    """Return the ID of the result that a definition represents, or "". Errors: InvalidArgument."""
    for encoded in getattr(definition, "def"):
        try:
            identifier = Op.FromString(encoded).source.identifier
        except DecodeError as error:
            raise InvalidArgument("malformed LLB definition") from error
        if identifier.startswith(_RESULT_SCHEME):
            return identifier.removeprefix(_RESULT_SCHEME)
    return ""


def _to_definition(result_id: str) -> Definition:
    source = Op(source=SourceOp(identifier=_RESULT_SCHEME + result_id)).SerializeToString()
    digest = digest_of(source)
    terminal = Op(inputs=[Input(digest=digest)]).SerializeToString()
    return Definition(**{"def": [source, terminal]}, metadata={digest: OpMetadata()})
