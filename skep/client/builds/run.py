"""Run a deploy's builds side by side, bases first. One failure cancels the others."""

from __future__ import annotations

import math
import queue
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final

from skep.api.errors import SkepError
from skep.api.types.deploys.stack_builds import (
    MAIN_CONTEXT,
    BuildFailed,
    BuildSucceeded,
    BuildWarning,
)
from skep.client.builds.base_images import locate_base_image
from skep.client.builds.core.build_log import BuildLog
from skep.client.builds.plan import BuildGroup, PendingBuild
from skep.client.builds.session import BuildEvent, BuildSession, Upload
from skep.client.builds.source import read_source
from skep.client.connection.api_client import ApiClient
from skep.client.credentials import find_credentials
from skep.client.output.formats import OutputOptions
from skep.client.output.progress import Progress
from skep.client.output.terminal import is_terminal, print_warnings

_MAX_PARALLEL_BUILDS: Final = 8
_REDRAW_INTERVAL_S: Final = 0.1
_SLOW_STEP_S: Final = 10.0
_MAX_QUEUED_EVENTS: Final = 1000

_Event = BuildEvent | BuildSucceeded | BuildFailed | Exception


def run_builds(
    api: ApiClient, output: OutputOptions, docker_config_dir: Path, builds: Sequence[PendingBuild]
) -> list[BuildSucceeded]:
    """Return the result of each build. Errors: SkepError with the failed step."""
    events: queue.Queue[tuple[int, _Event]] = queue.Queue(_MAX_QUEUED_EVENTS)
    slots = threading.Semaphore(_MAX_PARALLEL_BUILDS)

    def report(number: int, event: _Event) -> None:
        events.put((number, event))

    def work(number: int, built: Mapping[BuildGroup, str]) -> None:
        with slots:
            try:
                report(number, _build(sessions[number], builds[number], built))
            except SkepError as error:
                report(number, BuildFailed(Message=error.message))
            except Exception as error:
                report(number, error)

    numbers = range(len(builds))
    waiting = [*numbers]
    get_credentials = partial(find_credentials, docker_config_dir)
    sessions = [BuildSession(api, get_credentials, partial(report, n)) for n in numbers]
    display = _Display(output, builds, partial(locate_base_image, api))
    try:
        while len(display.results) < len(builds):
            built = {
                builds[n].group: f"{builds[n].name}@{r.Digest}" for n, r in display.results.items()
            }
            for number in _take_ready(builds, waiting, built):
                threading.Thread(target=work, args=(number, built), daemon=True).start()
            display.follow(events)
    except KeyboardInterrupt:
        display.warn("interrupted; the builds are cancelled, and nothing has changed")
        raise
    finally:
        for session in sessions:
            session.cancel()
        display.finish()
    return [display.results[number] for number in numbers]


def _take_ready(
    builds: Sequence[PendingBuild], waiting: list[int], built: Mapping[BuildGroup, str]
) -> list[int]:
    """Remove and return the numbers of the waiting builds whose bases are built."""
    ready = [number for number in waiting if built.keys() >= {*builds[number].group.built_bases}]
    uncovered = {build.group for build in builds if not build.is_source_covered}
    for number in ready:
        waiting.remove(number)
        builds[number].is_source_covered = uncovered.isdisjoint(builds[number].group.built_bases)
    return ready


def _build(
    session: BuildSession, build: PendingBuild, built: Mapping[BuildGroup, str]
) -> BuildSucceeded | BuildFailed:
    def attempt() -> BuildSucceeded | BuildFailed:
        roots = [*build.source.definition.directories.values()]
        return session.run(build.plan.NodeID, build.repositories, build.to_start(built), roots)

    result = attempt()
    if isinstance(result, BuildFailed) and result.NeedsWholeContext:
        build.source = read_source(build.source.definition, whole_context=True)
        build.is_source_covered = False
        return attempt()
    return result


class _Display:
    """Turns the events of all builds into lines. Only the main thread uses it."""

    def __init__(
        self,
        output: OutputOptions,
        builds: Sequence[PendingBuild],
        locate_base: Callable[[str, str], list[str]],
    ) -> None:
        self._locate_base = locate_base
        self._builds = builds
        self._logs = [BuildLog() for _ in builds]
        self._progress = Progress(output)
        self._is_live = is_terminal()
        self._started_s = self._drawn_s = time.monotonic()
        self._shown = {text for build in builds for text in build.source.warnings}
        self._since_s: dict[str, float] = {}
        self._warnings: dict[str, None] = {}
        self.results: dict[int, BuildSucceeded] = {}
        self._progress.log(
            *(f"Building {build.summarize().describe()}." for build in builds if not build.reuse)
        )

    def follow(self, events: queue.Queue[tuple[int, _Event]]) -> None:
        """Show events until the next build succeeds. Errors: SkepError for a failed build."""
        count = len(self.results)
        while len(self.results) == count:
            try:
                self._apply(*events.get(timeout=_REDRAW_INTERVAL_S))
            except queue.Empty:
                self.refresh()

    def _apply(self, number: int, event: _Event) -> None:
        build, log = self._builds[number], self._logs[number]
        if isinstance(event, Exception):
            raise event
        if isinstance(event, BuildFailed):
            name = build.source.definition.settings.Dockerfile
            lines = log.describe_failure(event, name, build.source.dockerfile or b"")
            if base := log.find_failed_base_image():
                lines += self._locate_base(base, build.plan.Node)
            headline = f"the build of {build.name} on {build.plan.Node} failed, so nothing changed:"
            raise SkepError("\n  ".join([headline, *lines]))
        if isinstance(event, BuildSucceeded):
            self.results[number] = event
            if build.reuse.endswith(event.Digest):
                return
            # A second attempt with the whole context may have found further private files.
            self._warnings |= dict.fromkeys(
                t for t in build.source.warnings if t not in self._shown
            )
            elapsed_s = time.monotonic() - self._started_s
            self.refresh()
            self._progress.log(f"Built {build.name} in {elapsed_s:.1f} s: {log.summarize()}.")
        elif isinstance(event, Upload):
            if event.file_count:
                self._progress.log(f"{build.name}: {_describe_upload(event)}")
        elif isinstance(event, BuildWarning):
            self._warnings[f"build of {build.name}: {event.Message}"] = None
        else:
            log.apply(event)
        if not self._is_live or time.monotonic() - self._drawn_s >= _REDRAW_INTERVAL_S:
            self.refresh()

    def refresh(self) -> None:
        """Show the running steps and the elapsed time. A log gets only the slow steps."""
        self._drawn_s = time.monotonic()
        lines = [
            f"{build.name}: {line}"
            for build, log in zip(self._builds, self._logs, strict=True)
            for line in log.list_running(is_live=self._is_live)
        ]
        if not self._is_live:
            self._since_s = {line: self._since_s.get(line, self._drawn_s) for line in lines}
            lines = [line for line in lines if self._drawn_s - self._since_s[line] >= _SLOW_STEP_S]
        self._progress.update(*lines)
        self._progress.show_elapsed(self._drawn_s - self._started_s)

    def warn(self, message: str) -> None:
        """Print a message to the standard error."""
        self._progress.warn(message)

    def finish(self) -> None:
        """Remove the running steps, and print the warnings."""
        self._progress.update()
        self._progress.finish()
        print_warnings(self._warnings)


def _describe_upload(upload: Upload) -> str:
    size = upload.size_bytes
    amount = f"{size / 1e6:.1f} MB" if size >= 10**6 else f"{math.ceil(size / 1e3)} kB"
    origin = "" if upload.context == MAIN_CONTEXT else f" of {upload.context}"
    return f"sending {upload.file_count} of {upload.total_count} files{origin} ({amount})"
