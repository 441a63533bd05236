"""The images that a build stands on: found here, or pulled with the client's logins."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence

from api.errors import NoSuchImage, NotFound, SkepError
from api.references import parse_normalized
from engine.builder.cache.core.keys import layers_digest
from engine.builder.client import BuildClient
from engine.builder.dockerfile.errors import DockerfileError
from engine.builder.env import BuildEnv
from engine.builder.plan.steps import BaseImage, ImageRequest
from engine.builder.progress.events import Vertex, VertexStatus
from engine.builder.progress.journal import ProgressJournal
from engine.builder.progress.report import report_step, vertex_id
from engine.builder.requests import BuildRequest, BuiltImage
from engine.builder.sources.credentials import get_registry_auth
from engine.builder.sources.oci_layout import LAYOUT, find_in_layout
from engine.core.images.image_config import read_config
from engine.core.images.platform import parse_platform
from engine.images.pull import pull
from engine.images.record import ImageRecord
from engine.images.release import release
from engine.images.select_platform import choose_image
from process.error_groups import single

_INPUT = "input:"
_PULL_STEPS = {"Pull complete", "Already exists"}


class BaseImages:
    """Images of one build by what was wanted; all that they stand on is held until `release`."""

    def __init__(
        self, env: BuildEnv, request: BuildRequest, client: BuildClient, journal: ProgressJournal
    ) -> None:
        self._build = env
        self._env = env.images
        self._request = request
        self._client = client
        self._journal = journal
        self._used: list[str] = []
        self.records: list[ImageRecord] = []
        self.resolved: dict[ImageRequest, BaseImage] = {}
        self.platform = self._env.platform

    async def resolve(self, wanted: Sequence[ImageRequest]) -> None:
        """Find images, all at once. Errors: DockerfileError with the lines that name the image."""
        try:
            async with asyncio.TaskGroup() as group:
                tasks = {each: group.create_task(self._located(each)) for each in wanted}
        except BaseExceptionGroup as failures:
            raise single(failures) from failures
        self.resolved.update({each: task.result() for each, task in tasks.items()})

    def release(self) -> None:
        """Let the images be removed."""
        for image in self.records:
            release_base_image(self._build, image)
        self._build.cache.release(self._used)
        self.records, self._used = [], []

    async def _located(self, wanted: ImageRequest) -> BaseImage:
        try:
            return await self._find(wanted)
        except SkepError as error:
            raise DockerfileError(error.message, lines=[wanted.lines]) from error

    async def _find(self, wanted: ImageRequest) -> BaseImage:
        if wanted.reference.startswith(_INPUT):
            return _of_build(self._request.inputs, wanted.reference.removeprefix(_INPUT))
        name = f"[internal] load metadata for {wanted.reference}"
        step = vertex_id(name)
        with report_step(self._journal, self._env.clock.now_ns, Vertex(id=step, name=name)):
            if wanted.reference.startswith(LAYOUT):
                shown = PullProgress(self._journal, self._env.clock.now_ns, step)
                found = await find_in_layout(self._build, self._client, wanted, shown)
                self._used += found.chain_ids
                return found
            image = None if self._request.options.pull else self._here(wanted)
            image = image or await self._pulled(wanted, step)
            self._build.cache.acquire_base(image)
            self.records.append(image)
            document = await asyncio.to_thread(self._env.blobs.read, image.id)
        return BaseImage(
            reference=wanted.reference,
            digest=image.manifest_digest or image.id,
            chain_ids=tuple(image.chain_ids),
            config=read_config(document),
        )

    def _here(self, wanted: ImageRequest) -> ImageRecord | None:
        platform = parse_platform(wanted.platform, self._env.platform)
        try:
            return choose_image(self._env, wanted.reference, platform)
        except NotFound:
            return None

    async def _pulled(self, wanted: ImageRequest, step: str) -> ImageRecord:
        auth = await get_registry_auth(self._client, parse_normalized(wanted.reference))
        progress = PullProgress(self._journal, self._env.clock.now_ns, step)
        (image,) = await pull(
            self._env, wanted.reference, "", wanted.platform, auth, progress, keeps_others=True
        )
        return image


def release_base_image(env: BuildEnv, image: ImageRecord) -> None:
    """Let an image be removed; delete what is left of it if it was removed meanwhile."""
    env.cache.release_base(image)
    if image not in env.cache.bases and env.images.store.find(image.id) is None:
        env.live.spawn(_delete_rest(env, image), f"base:{image.id}")


async def _delete_rest(env: BuildEnv, image: ImageRecord) -> None:
    await release(env.images, image.blobs, image.chain_ids[::-1])


class PullProgress:
    """Implements `Progress`: shows each layer of a pull as a line below a step."""

    def __init__(self, journal: ProgressJournal, now_ns: Callable[[], int], step: str) -> None:
        self._journal = journal
        self._now_ns = now_ns
        self._step = step
        self._started: dict[str, int] = {}

    def report_message(self, status: str, item: str = "") -> None:
        """Do nothing: the step's own name says it."""

    def report_step(self, status: str, item: str) -> None:
        """Show what a layer is at."""
        self._show(status, item, 0, 0, is_done=status in _PULL_STEPS)

    def report_bytes(self, status: str, item: str, current: int, total: int) -> None:
        """Show how far a layer is."""
        self._show(status, item, current, total, is_done=False)

    def report_aux(self, value: object) -> None:
        """Do nothing."""

    def _show(self, status: str, item: str, current: int, total: int, *, is_done: bool) -> None:
        now = self._now_ns()
        self._journal.add(
            VertexStatus(
                id=item,
                step=self._step,
                name=status,
                current=current,
                total=total,
                at_ns=now,
                started_ns=self._started.setdefault(item, now),
                completed_ns=now if is_done else 0,
            )
        )


def _of_build(inputs: Mapping[str, BuiltImage], key: str) -> BaseImage:
    """Return another build's result as an image. Errors: NoSuchImage."""
    if key not in inputs:
        raise NoSuchImage(f"{_INPUT}{key}")
    built = inputs[key]
    return BaseImage(
        reference=f"{_INPUT}{key}",
        digest=layers_digest(built.layers),
        chain_ids=built.layers,
        config=built.target.config,
    )
