"""Open an address in the user's browser, without showing it to other users of the machine."""

from __future__ import annotations

import html
import tempfile
import threading
import webbrowser
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from skep.client.dashboard.sessions import CODE_LIFETIME_S
from skep.client.output.terminal import print_warning


def open_browser(stack: ExitStack, address: str) -> None:
    """Open a private file that redirects to the address, since any user can read a command line.

    The file is removed when its code expires, or when the stack is closed.
    """
    try:
        file = _write_redirect(address)
    except OSError as error:
        print_warning(f"cannot open a browser: {error}")
        return
    timer = threading.Timer(CODE_LIFETIME_S, stack.callback(partial(file.unlink, missing_ok=True)))
    stack.callback(timer.cancel)
    timer.start()
    # In a thread, since some browsers return only when they are closed.
    threading.Thread(target=webbrowser.open, args=(file.as_uri(),), daemon=True).start()


def _write_redirect(address: str) -> Path:
    # Ubuntu's browsers are snaps, which can read neither /tmp nor hidden folders.
    folder = Path.home() if (Path.home() / "snap").is_dir() else None
    url = html.escape(address)
    with tempfile.NamedTemporaryFile(
        "w", encoding="ascii", prefix="skep-dashboard-", suffix=".html", dir=folder, delete=False
    ) as file:
        file.write(
            f'<!doctype html><meta http-equiv="refresh" content="0;url={url}">'
            f'<title>Skep</title><a href="{url}">Open the dashboard</a>\n'
        )
    return Path(file.name)
