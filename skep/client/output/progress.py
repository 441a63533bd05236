"""Show an operation's progress: redrawn in place on a terminal, and as plain lines otherwise."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Sequence

from skep.client.output.formats import OutputOptions, print_stream_item
from skep.client.output.terminal import (
    colored,
    escape,
    is_terminal,
    print_error,
    print_lines,
    truncate,
)

_HEARTBEAT_S = 60.0
"""How often to log "still waiting", since CI systems kill jobs that stay silent for too long."""

Layout = Callable[[int, int | None], Sequence[str]]
"""Returns the lines for a width and a height. The height is None for the final output."""


class Progress:
    """Progress display for a command that waits. Call `finish` when the wait is over."""

    def __init__(self, options: OutputOptions) -> None:
        self._options = options
        self._is_quiet = options.quiet
        self._is_formatted = bool(options.format)
        self._should_redraw = is_terminal() and not self._is_quiet and not self._is_formatted
        self._state: Sequence[str] = ()
        self._layout: Layout = self._fit_state
        self._footer: Sequence[str] = ()
        self._drawn: Sequence[str] = ()
        self._last_warning = ""
        self._elapsed_s = self._last_output_s = 0.0

    @property
    def is_live(self) -> bool:
        """Whether the progress is redrawn on a terminal."""
        return self._should_redraw

    def draw(self, layout: Layout) -> None:
        """Show a state that fits itself to the terminal. Without a terminal, show nothing."""
        self._layout, self._last_warning = layout, ""
        self._redraw()

    def update(self, *lines: str) -> None:
        """Show the current state. Without a terminal, print only the lines that are new."""
        previous, self._state = set(self._state), lines
        self._last_warning = ""
        if self._should_redraw:
            self._redraw()
        elif not self._is_formatted:
            self.log(*(line for line in lines if line not in previous))

    def report(self, item: object, *lines: str) -> None:
        """Show the current state; with --format, print `item` whenever the lines change."""
        if self._is_formatted and lines != self._state:
            self._last_output_s = self._elapsed_s
            print_stream_item(self._options, item, "")
        self.update(*lines)

    def log(self, *lines: str) -> None:
        """Print lines that are never redrawn. With --format they go to the standard error."""
        if lines and not self._is_quiet:
            self._last_output_s = self._elapsed_s
            self._erase()
            print_lines(lines, sys.stderr if self._is_formatted else sys.stdout)
            self._redraw()

    def warn(self, message: str) -> None:
        """Print a message to the standard error, unless it repeats the previous one."""
        if message != self._last_warning:
            self._last_warning = message
            self._erase()
            print_error(f"{self._options.prog}: {message}")
            self._redraw()

    def show_elapsed(self, elapsed_s: float) -> None:
        """Show the elapsed time."""
        self._elapsed_s = elapsed_s
        if self._should_redraw:
            self._footer = [colored(f"waiting for {elapsed_s:.0f} s", "dim")]
            self._redraw()
        elif elapsed_s - self._last_output_s >= _HEARTBEAT_S and not self._is_quiet:
            self._last_output_s = elapsed_s
            print_error(f"{self._options.prog}: still waiting after {elapsed_s:.0f} s")

    def finish(self) -> None:
        """Stop redrawing, and print the final state without truncation."""
        if self._should_redraw:
            self._erase()
            self._should_redraw = False
            print_lines(self._layout(_measure_screen()[0], None))

    def _fit_state(self, _width: int, height: int | None) -> Sequence[str]:
        if height is None or len(self._state) <= height or height == 1:
            return self._state[:height]
        return [*self._state[: height - 1], f"and {len(self._state) - height + 1} more lines"]

    def _redraw(self) -> None:
        if not self._should_redraw:
            return
        width, height = _measure_screen()
        lines = [*self._layout(width, max(height - 1, 1)), *self._footer][:height]
        lines = [truncate(escape(line).expandtabs(), width) for line in lines]
        if lines != self._drawn:
            print_lines(lines, prefix=self._get_erase_code())  # one write, which does not flicker
            self._drawn = lines

    def _erase(self) -> None:
        if self._drawn:
            print_lines((), prefix=self._get_erase_code())
            self._drawn = ()

    def _get_erase_code(self) -> str:
        return f"\x1b[{len(self._drawn)}F\x1b[J" if self._drawn else ""


def _measure_screen() -> tuple[int, int]:
    """Return the usable columns and rows: the cursor cannot return to wrapped or scrolled lines."""
    size = os.get_terminal_size(sys.stdout.fileno())
    return max((size.columns or 80) - 1, 1), max((size.lines or 24) - 1, 1)
