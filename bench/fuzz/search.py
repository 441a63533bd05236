"""Grow inputs up to a target's limit, and keep the worst."""

from __future__ import annotations

import ctypes
import gc
import random
import re
import time
from concurrent.futures import ThreadPoolExecutor, wait
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import cast

from bench.fuzz.target import Shape, Target

_GROWTH = 4
_BISECTIONS = 5
# Growth stops at an input this slow: a larger one could take hours.
_GIVE_UP_S = 1.0
_GIVE_UP_IN_THREAD_S = 10.0


@dataclass(slots=True)
class Report:
    """The worst results of one target, with the inputs that caused them."""

    runs: int = 0
    cpu_s: float = 0.0
    slowest: str = ""
    memory_bytes: int = 0
    largest: str = ""
    crashes: dict[str, str] = field(default_factory=dict)


def search(target: Target, seed: int, duration_s: float) -> Report:
    """Try the known shapes, then random ones for `duration_s` of CPU time.

    An input's memory is the peak of the process while it is parsed, above the size before.
    """
    fuzzer = _Fuzzer(target)
    for shape in target.shapes:
        fuzzer.grow(shape)
    rng = random.Random(seed)
    end_s = time.process_time() + duration_s
    while time.process_time() < end_s:
        fuzzer.grow(_random_shape(target, rng))
    return fuzzer.report


def _random_shape(target: Target, rng: random.Random) -> Shape:
    def words(least: int, most: int) -> bytes:
        return b"".join(rng.choices(target.words, k=rng.randint(least, most)))

    base_shape = rng.choice([*target.shapes, Shape()])
    if rng.random() < 0.5:
        part = rng.choice(["prefix", "unit", "middle", "closing", "suffix"])
        text = getattr(base_shape, part)
        cut = rng.randint(0, len(text))
        return replace(base_shape, **{part: text[:cut] + words(1, 2) + text[cut:]})
    return Shape(base_shape.prefix, words(1, 6), words(0, 2), words(0, 1), base_shape.suffix)


def _peak_bytes() -> int:
    (kibibytes,) = re.findall(r"VmHWM:\s*(\d+)", Path("/proc/self/status").read_text())
    return int(kibibytes) * 1024


def _reset_peak() -> int:
    """Return free memory to the kernel, so that no input reuses it unseen; return the size."""
    gc.collect()
    ctypes.CDLL(None).malloc_trim(0)
    Path("/proc/self/clear_refs").write_text("5")  # proc(5): set the peak to the present size
    return _peak_bytes()


class _Fuzzer:
    def __init__(self, target: Target) -> None:
        self._target = target
        self.report = Report()
        self._run(target.shapes[0].build(1))  # warm up imports and caches
        gc.freeze()  # keeps the collection before each input short

    def grow(self, shape: Shape) -> None:
        """Try a shape at growing sizes, then bisect to the size at which it is rejected."""
        largest = shape.largest_count(self._target.limit_bytes)
        count, accepted, refused = 1, 0, 0
        while count <= largest:
            is_accepted, spent_s = self._measure(shape, count)
            if spent_s > (_GIVE_UP_IN_THREAD_S if self._target.is_threaded else _GIVE_UP_S):
                return
            if is_accepted:
                accepted, refused = count, 0
            else:
                refused = refused or count
            count = min(count * _GROWTH, largest) if count < largest else largest + 1
        for _ in range(_BISECTIONS):
            if not accepted or refused - accepted < 2:
                break
            count = (accepted + refused) // 2
            if self._measure(shape, count)[0]:
                accepted = count
            else:
                refused = count

    def _measure(self, shape: Shape, count: int) -> tuple[bool, float]:
        report, data = self.report, shape.build(count)
        description = f"{count} x {shape}"
        base_bytes = _reset_peak()
        error, spent_s = self._run(data)
        grown_bytes = _peak_bytes() - base_bytes
        if report.cpu_s < spent_s < _GIVE_UP_S:  # a new maximum may be noise
            spent_s = min(spent_s, self._run(data)[1], self._run(data)[1])
        report.runs += 1
        if spent_s > report.cpu_s:
            report.cpu_s, report.slowest = spent_s, description
        if grown_bytes > report.memory_bytes:
            report.memory_bytes, report.largest = grown_bytes, description
        if error is not None and not issubclass(error, self._target.refusals):
            report.crashes.setdefault(error.__name__, description)
        return error is None, spent_s

    def _run(self, data: bytes) -> tuple[type[Exception] | None, float]:
        inline_limit_bytes = self._target.inline_limit_bytes
        if inline_limit_bytes is None or len(data) <= inline_limit_bytes:
            return self._run_inline(data)
        longest_s, last_s = 0.0, time.process_time()
        with ThreadPoolExecutor(1) as pool:
            running, is_done = pool.submit(self._run_inline, data), False
            while not is_done:
                now_s = time.process_time()
                longest_s, last_s = max(longest_s, now_s - last_s), now_s
                is_done = bool(wait([running], timeout=0.001).done)
        return running.result()[0], max(longest_s, time.process_time() - last_s)

    def _run_inline(self, data: bytes) -> tuple[type[Exception] | None, float]:
        start_s = time.process_time()
        try:
            result = self._target.run(data)
        except Exception as error:
            return type(error), time.process_time() - start_s
        if self._target.times_itself:
            return None, cast("float", result)
        return None, time.process_time() - start_s
