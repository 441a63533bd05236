"""Run an engine without an agent, and call its WireGuard for each line of JSON on stdin."""

import asyncio
import os
import sys
from pathlib import Path

import msgspec

from engine import wiring
from engine.settings import LiveSettings, Settings
from skep.api.errors import SkepError
from skep.api.types.networking.wireguard import WireGuardConfig
from skep.process.logs import configure_logging


async def call(wireguard, name, *arguments):
    if name == "apply":
        arguments = (msgspec.convert(arguments[0], WireGuardConfig),)
    member = getattr(wireguard, name)
    result = member(*arguments) if callable(member) else member
    return await result if asyncio.iscoroutine(result) else result


async def serve(root):
    configure_logging("info", "text")
    engine = await wiring.start(
        LiveSettings(Settings(data_root=root / "data", exec_root=root / "exec"))
    )
    while line := await asyncio.to_thread(sys.stdin.readline):
        try:
            answer = {"result": await call(engine.wireguard, *msgspec.json.decode(line))}
        except SkepError as error:
            answer = {"error": error.message}
        os.write(sys.stdout.fileno(), msgspec.json.encode(answer) + b"\n")
    await engine.stop()


if __name__ == "__main__":
    asyncio.run(serve(Path(sys.argv[1])))
