"""The daemon's socket for password checks."""

import asyncio
from contextlib import closing

from engine.gateway.core.haproxy.options.passwords import SOCKET
from engine.gateway.passwords.checker import serve_password_checks
from skep.process.clock import SystemClock
from skep.process.tasks import cancel
from tests.support.waiting import until

HASH = b"$2y$05$bqgMYJIdXMijJwKgogcJ2OdBmRrX52EZUnTJRjjdGP8F3bVnLi.fe".hex()


class RecordingClock(SystemClock):
    """Records each pause instead of waiting."""

    def __init__(self):
        self.pauses = []

    async def sleep(self, seconds):
        self.pauses.append(seconds)


async def test_checker_pauses_after_wrong_passwords_and_survives_bad_requests(
    tmp_path, monkeypatch
):
    async def ask(line):
        reader, writer = await asyncio.open_unix_connection(SOCKET)
        with closing(writer):
            writer.write(line.encode())
            writer.write_eof()
            return await reader.read()

    monkeypatch.chdir(tmp_path)
    (tmp_path / SOCKET).touch()  # left by an earlier daemon
    clock = RecordingClock()
    checker = asyncio.create_task(serve_password_checks(tmp_path, clock))
    await until((tmp_path / SOCKET).is_socket)
    right = f"{HASH} {b'secret'.hex()}\n"

    answers = [await ask(line) for line in ("\n", "zz 61\n", right[:-1], f"{HASH} 61\n", right)]
    await cancel(checker)

    assert answers == [b"", b"", b"", b"wrong\n", b"right\n"]
    assert [pause > 0 for pause in clock.pauses] == [False, False, False, True, False]
