"""Run a daemon and its manager with a wall clock that a file shifts."""

from pathlib import Path

FAKETIME = Path(__file__).parents[2] / "build/clients/faketime/env/lib/libfaketime.so"


def build_faketime_command(clock_file):
    """Return the prefix of a command whose clock `write_offset` sets."""
    return _build_command(FAKETIME_TIMESTAMP_FILE=clock_file, FAKETIME_CACHE_DURATION=1)


def build_shifted_command(offset_s):
    """Return the prefix of a command whose clock has a fixed offset."""
    return _build_command(FAKETIME=f"{offset_s:+d}")


def _build_command(**source):
    settings = {
        "LD_PRELOAD": FAKETIME,
        **source,
        "FAKETIME_DONT_FAKE_MONOTONIC": 1,
        # Otherwise timed waits return at once, and threads that wait for Python's lock spin.
        "FAKETIME_FORCE_MONOTONIC_FIX": 0,
        "FAKETIME_DISABLE_SHM": 1,
        "NO_FAKE_STAT": 1,
    }
    return ["env", *(f"{name}={value}" for name, value in settings.items())]


def write_offset(clock_file, offset_s):
    """Set the clock, relative to the true time."""
    new_file = clock_file.with_suffix(".new")
    new_file.write_text(f"{offset_s:+d}\n")
    new_file.replace(clock_file)
