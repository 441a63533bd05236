"""The system's Chromium, driven by Playwright."""

from __future__ import annotations

import shlex
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from playwright.sync_api import Browser

CHROMIUM = shutil.which("chromium")
_FLAGS = (
    "--disable-gpu",
    "--disable-quic",
    "--no-proxy-server",
    # Chromium looks up its maker's hosts at each start. Tests use addresses and localhost.
    "--host-resolver-rules=MAP *.com ~NOTFOUND",
)


@contextmanager
def launch_chromium(netns: Path | None = None) -> Iterator[Browser]:
    """Start a headless browser, in a network namespace if one is given.

    Playwright runs an event loop in this thread, so no async test can run until the block ends.
    """
    from playwright.sync_api import sync_playwright  # noqa: PLC0415 - slow to import

    assert CHROMIUM, "needs chromium"
    with tempfile.TemporaryDirectory() as folder, sync_playwright() as playwright:
        program = Path(CHROMIUM)
        if netns is not None:
            program = Path(folder, "chromium")
            command = shlex.join(["nsenter", f"--net={netns}", CHROMIUM])
            program.write_text(f'#!/bin/sh\nexec {command} "$@"\n')
            program.chmod(0o755)
        with playwright.chromium.launch(executable_path=program, args=_FLAGS) as browser:
            yield browser
