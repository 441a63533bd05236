"""Run a deploy's builds side by side, and show their progress. One failure cancels the others."""

from __future__ import annotations

import argparse
import math
import queue
import threading
import time
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from skep.api.errors import SkepError
from skep.api.types.stack_builds import (
    MAIN_CONTEXT,
    BuildFailed,
    BuildStart,
    BuildSucceeded,
    BuildWarning,
)
from skep.client.builds.base_images import locate_base_image
from skep.client.builds.core.build_log import BuildLog
from skep.client.builds.plan import PendingBuild
from skep.client.builds.session import BuildEvent, BuildSession, Upload
from skep.client.builds.source import BuildSource, read_source
from skep.client.connection.api_client import ApiClient
from skep.client.credentials import find_credentials
from skep.client.output.progress import Progress
from skep.client.output.terminal import is_terminal, print_warnings

_MAX_PARALLEL_BUILDS: Final = 8
_REDRAW_INTERVAL_S: Final = 0.1
_MAX_QUEUED_EVENTS: Final = 1000

_Event = BuildEvent | BuildSucceeded | BuildFailed | Exception


def run_builds(
    api: ApiClient, args: argparse.Namespace, builds: Sequence[PendingBuild]
) -> list[str]:
    """Return the digest of each build's image. Errors: SkepError with the failed step."""
    events: queue.Queue[tuple[int, _Event]] = queue.Queue(_MAX_QUEUED_EVENTS)
    slots = threading.Semaphore(_MAX_PARALLEL_BUILDS)

    def report(number: int, event: _Event) -> None:
        events.put((number, event))

    def work(number: int) -> None:
        with slots:
            try:
                report(number, _build(sessions[number], builds[number]))
            except SkepError as error:
                report(number, BuildFailed(Message=error.message))
            except Exception as error:
                report(number, error)

    numbers = range(len(builds))
    get_credentials = partial(find_credentials, args)
    sessions = [BuildSession(api, get_credentials, partial(report, n)) for n in numbers]
    display = _Display(args, builds, partial(locate_base_image, api))
    try:
        for number in numbers:
            threading.Thread(target=work, args=(number,), daemon=True).start()
        while len(display.digests) < len(builds):
            try:
                display.apply(*events.get(timeout=_REDRAW_INTERVAL_S))
            except queue.Empty:
                display.refresh()
    except KeyboardInterrupt:
        display.warn("interrupted; the builds are cancelled, and nothing has changed")
        raise
    finally:
        for session in sessions:
            session.cancel()
        display.finish()
    return [display.digests[number] for number in numbers]


def _build(session: BuildSession, build: PendingBuild) -> BuildSucceeded | BuildFailed:
    def attempt(source: BuildSource) -> BuildSucceeded | BuildFailed:
        start = BuildStart(
            Settings=source.definition.settings,
            Platforms=build.plan.Platforms,
            Dockerfile=source.dockerfile,
            Contexts=source.contexts,
            Secrets=dict(source.definition.secrets),
        )
        roots = [*source.definition.directories.values()]
        return session.run(build.plan.NodeID, build.repositories, start, roots)

    result = attempt(build.source)
    if isinstance(result, BuildFailed) and result.NeedsWholeContext:
        build.source = read_source(build.source.definition, whole_context=True)
        build.is_source_covered = False
        return attempt(build.source)
    return result


class _Display:
    """Turns the events of all builds into lines. Only the main thread uses it."""

    def __init__(
        self,
        args: argparse.Namespace,
        builds: Sequence[PendingBuild],
        locate_base: Callable[[str, str], list[str]],
    ) -> None:
        self._locate_base = locate_base
        self._builds = builds
        self._logs = [BuildLog() for _ in builds]
        self._progress = Progress(args)
        self._is_live = is_terminal()
        self._started_s = self._drawn_s = time.monotonic()
        self._warnings: dict[str, None] = {}
        self.digests: dict[int, str] = {}
        self._progress.log(*(f"Building {build.summarize().describe()}." for build in builds))

    def apply(self, number: int, event: _Event) -> None:
        """Show an event. Errors: SkepError for a failed build."""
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
            self.digests[number] = event.Digest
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
        """Show the running steps and the elapsed time."""
        self._drawn_s = time.monotonic()
        self._progress.update(
            *(
                f"{build.name}: {line}"
                for build, log in zip(self._builds, self._logs, strict=True)
                for line in log.list_running(is_live=self._is_live)
            )
        )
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
