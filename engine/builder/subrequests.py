"""Answer questions about a Dockerfile instead of building it: `docker build --check`, `--call`.

Source:  BuildKit's subrequests.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

import msgspec

from api.errors import Unsupported
from engine.builder.client import BuildClient
from engine.builder.dockerfile.errors import DockerfileError
from engine.builder.env import BuildEnv
from engine.builder.linter.lint import create_linter
from engine.builder.linter.warnings import LintWarning, encode_lint_report
from engine.builder.plan.outline import build_outline, list_targets
from engine.builder.progress.journal import ProgressJournal
from engine.builder.requests import BuildRequest
from engine.builder.solver.resolve_plan import CHECKS, checked_plan, with_images
from engine.builder.sources.base_images import BaseImages
from engine.builder.sources.fetch import SourceFetcher
from engine.builder.sources.read_dockerfile import BuildDefinition, read_definition
from engine.builder.sources.remote_context import with_remote_context

_VERSION = "1.0.0"
_QUESTIONS = {
    "frontend.lint": "Lint a Dockerfile",
    "frontend.outline": "List all parameters current build target supports",
    "frontend.targets": "List all targets current build supports",
    "frontend.subrequests.describe": "List available subrequest types",
}


async def run_subrequest(
    env: BuildEnv,
    request: BuildRequest,
    client: BuildClient,
    journal: ProgressJournal,
    question: str,
) -> dict[str, bytes]:
    """Return the result's metadata: `result.json`, `result.txt`, `result.statuscode`, `version`.

    Errors:  Unsupported (another question), DockerfileError, and what client and registry raise.
    """
    if question not in _QUESTIONS:
        raise Unsupported(f"unsupported request {question}")
    if question == "frontend.subrequests.describe":
        return _result(*_describe())
    sources = SourceFetcher(env, client, journal)
    try:
        client = await with_remote_context(request, client, sources)
        now_ns = env.clock.now_ns
        definition = await read_definition(request, client, journal, now_ns)
    finally:
        sources.close()
    if question == "frontend.targets":
        targets = await asyncio.to_thread(list_targets, definition.dockerfile)
        return _result(targets.json, targets.text)
    images = BaseImages(env, request, client, journal)
    try:
        if question == "frontend.lint":
            return await _lint(definition, request, images)
        found = await with_images(
            images,
            lambda known: build_outline(
                definition.dockerfile, request.options, known, images.platform
            ),
        )
        return _result(found.json, found.text)
    finally:
        images.release()


async def _lint(
    definition: BuildDefinition, request: BuildRequest, images: BaseImages
) -> dict[str, bytes]:
    """Return the findings of the build checks, and why the Dockerfile cannot be built, if so."""
    dockerfile, failure = definition.dockerfile, None
    linter = await asyncio.to_thread(
        create_linter, dockerfile, request.options.build_args.get(CHECKS)
    )
    try:
        await checked_plan(definition, request.options, images, linter)
    except DockerfileError as error:
        failure = error
    found = linter.warnings
    report = encode_lint_report(found, dockerfile.filename, dockerfile.source, failure)
    return _result(report, _text(found, dockerfile.filename), is_bad=bool(found or failure))


def _text(found: Sequence[LintWarning], filename: str) -> str:
    return "\n".join(
        f"WARNING: {each.rule.name} - {each.rule.url}\n{each.text}\n{filename}:{each.lines.first}\n"
        for each in found
    )


def _describe() -> tuple[bytes, str]:
    rows = [
        {"name": name, "version": _VERSION, "type": "rpc", "description": description}
        for name, description in _QUESTIONS.items()
    ]
    return msgspec.json.encode(rows), "".join(f"{name}\t{it}\n" for name, it in _QUESTIONS.items())


def _result(document: bytes, text: str, *, is_bad: bool = False) -> dict[str, bytes]:
    return {
        "result.json": document,
        "result.txt": text.encode(),
        "result.statuscode": b"1" if is_bad else b"0",
        "version": _VERSION.encode(),
    }
