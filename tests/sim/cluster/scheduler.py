"""Virtual time, and simulated processes: event loops that share one thread."""

from __future__ import annotations

import asyncio
import contextvars
import heapq
import itertools
import sys
import traceback
from collections import deque
from collections.abc import Callable
from enum import Enum, auto

_START_S = 1000.0  # a real monotonic clock does not start at 0
# As on a real machine, even the shortest timer takes some time.
_MIN_DELAY_S = 1e-6
_MAX_STEPS_PER_INSTANT = 1_000_000


class ProcessState(Enum):
    """Only a running process gets its callbacks."""

    RUNNING = auto()
    FROZEN = auto()
    DEAD = auto()


class _Handle:
    """A scheduled callback, with the methods of `asyncio.TimerHandle`."""

    __slots__ = ("arguments", "callback", "context", "due_s", "process")

    def __init__(self, process, callback, arguments, context) -> None:
        self.process = process
        self.callback = callback
        self.arguments = arguments
        self.context = contextvars.copy_context() if context is None else context

    def cancel(self) -> None:
        self.callback = self.arguments = None

    def cancelled(self) -> bool:
        return self.callback is None

    def when(self) -> float:
        return self.due_s


class _Task(asyncio.Task):
    """A task that hashes by its number, so that a set of tasks has the same order in every run."""

    def __init__(self, coroutine, number: int, **options) -> None:
        self._number = number
        super().__init__(coroutine, **options)

    def __hash__(self) -> int:
        return self._number


class Scheduler:
    """Runs the callbacks of all processes. Time passes only while all of them wait.

    on_error:  is given a description of an exception that no code has handled.
    """

    def __init__(self, on_error: Callable[[str], None]) -> None:
        self.now_s = _START_S
        self.on_error = on_error
        self.ready: deque[_Handle] = deque()
        self.timers: list[tuple[float, int, _Handle]] = []
        self.numbers = itertools.count()
        self.processes: list[Process] = []
        self.current: Process | None = None

    def run_until(self, future: asyncio.Future) -> None:
        """Run until a future is done."""
        hooks = sys.get_asyncgen_hooks()
        sys.set_asyncgen_hooks(firstiter=None, finalizer=self._close_generator)
        try:
            while True:
                self._run_ready()
                if future.done():
                    return
                assert self.timers, "all tasks wait, and no timer is set"
                due_s, _, handle = heapq.heappop(self.timers)
                if handle.callback is not None:
                    self.now_s = due_s
                    self.ready.append(handle)
        finally:
            self.current = None
            asyncio._set_running_loop(None)
            sys.set_asyncgen_hooks(*hooks)

    def close(self) -> None:
        """Cancel the tasks of all processes, also of dead ones, and let them clean up."""
        self.on_error = lambda _description: None
        for process in self.processes:
            process.revive()
        reaper = Process(self, "reaper")
        self.run_until(reaper.create_task(self._cancel_all(reaper)))

    async def _cancel_all(self, reaper: Process) -> None:
        for _ in range(100):
            tasks = [
                t for process in self.processes if process is not reaper for t in process.tasks
            ]
            if not tasks:
                return
            for task in tasks:
                task.cancel()
            await asyncio.sleep(1)
        raise AssertionError(f"these tasks ignore their cancellation: {tasks}")

    def _run_ready(self) -> None:
        ready, running = self.ready, ProcessState.RUNNING
        for _ in range(_MAX_STEPS_PER_INSTANT):
            if not ready:
                return
            handle = ready.popleft()
            process = handle.process
            if handle.callback is None:
                continue
            if process.state is not running:
                process.postponed.append(handle)
                continue
            if process is not self.current:
                self.current = process
                asyncio._set_running_loop(process)  # asyncio exports it for other event loops
            try:
                handle.context.run(handle.callback, *handle.arguments)
            except Exception as error:
                process.call_exception_handler({"message": "a callback failed", "exception": error})
        raise AssertionError(f"{self.current} spins without waiting for anything")

    def _close_generator(self, generator) -> None:
        if self.current is not None:
            self.current.create_task(generator.aclose())


class Process(asyncio.AbstractEventLoop):
    """A process's event loop, which also implements `Clock`.

    A killed process runs no further code, not even a `finally` block.
    """

    def __init__(
        self, scheduler: Scheduler, name: str, now_ns: Callable[[], int] | None = None
    ) -> None:
        self.name = name
        self.now_ns = now_ns
        self.state = ProcessState.RUNNING
        self.postponed: list[_Handle] = []
        # These references keep the garbage collector from closing a dead process's coroutines.
        self.tasks: dict[asyncio.Task, None] = {}
        self.on_exit: list[Callable[[], None]] = []
        self._scheduler = scheduler
        scheduler.processes.append(self)

    def __repr__(self) -> str:
        return self.name

    @property
    def is_alive(self) -> bool:
        return self.state is not ProcessState.DEAD

    def kill(self) -> None:
        """Act as SIGKILL does."""
        self.state = ProcessState.DEAD
        while self.on_exit:
            self.on_exit.pop()()

    def freeze(self) -> None:
        """Act as SIGSTOP does."""
        if self.is_alive:
            self.state = ProcessState.FROZEN

    def thaw(self) -> None:
        """Act as SIGCONT does."""
        if self.is_alive:
            self.revive()

    def revive(self) -> None:
        """Run the callbacks that became due while the process was frozen or dead."""
        self.state = ProcessState.RUNNING
        self._scheduler.ready.extend(self.postponed)
        self.postponed.clear()

    # Implementation of `Clock`

    def now_s(self) -> float:
        return self._scheduler.now_s

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    # Implementation of the event loop

    time = now_s

    def call_soon(self, callback, *arguments, context=None) -> _Handle:
        handle = _Handle(self, callback, arguments, context)
        self._scheduler.ready.append(handle)
        return handle

    call_soon_threadsafe = call_soon

    def call_later(self, delay, callback, *arguments, context=None) -> _Handle:
        scheduler, handle = self._scheduler, _Handle(self, callback, arguments, context)
        handle.due_s = scheduler.now_s + (delay if delay > _MIN_DELAY_S else _MIN_DELAY_S)
        heapq.heappush(scheduler.timers, (handle.due_s, next(scheduler.numbers), handle))
        return handle

    def call_at(self, when, callback, *arguments, context=None) -> _Handle:
        # The margin makes up for rounding: a timer must not fire before its time.
        return self.call_later(when - self.time() + 1e-9, callback, *arguments, context=context)

    def create_future(self) -> asyncio.Future:
        return asyncio.Future(loop=self)

    def create_task(self, coro, *, name=None, context=None) -> asyncio.Task:
        task = _Task(coro, next(self._scheduler.numbers), loop=self, name=name, context=context)
        self.tasks[task] = None
        task.add_done_callback(self.tasks.pop)
        return task

    def run_in_executor(self, executor, func, *arguments) -> asyncio.Future:
        """Call a function at once: a thread would run outside of virtual time."""
        future = self.create_future()

        def run() -> None:
            if not future.done():
                try:
                    future.set_result(func(*arguments))
                except Exception as error:
                    future.set_exception(error)

        self.call_soon(run)
        return future

    def add_reader(self, fd, callback) -> None:
        """Watch a simulated socket, which is its own file descriptor."""
        fd.set_reader(_Handle(self, callback, (), None), self._scheduler.ready.append)

    def remove_reader(self, fd) -> None:
        fd.set_reader(None, None)

    def call_exception_handler(self, context) -> None:
        if self.is_alive:
            error = context.get("exception")
            details = "".join(traceback.format_exception(error)) if error else ""
            self._scheduler.on_error(f"{self.name}: {context['message']}\n{details}")

    def get_debug(self) -> bool:
        return False

    def is_running(self) -> bool:
        return True

    def is_closed(self) -> bool:
        return False
