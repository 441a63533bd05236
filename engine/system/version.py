"""Report the versions of the engine and of the programs that it uses."""

from __future__ import annotations

from api.types.system import ComponentVersion, PlatformName, SystemVersion
from api.versions import CURRENT, DOCKER_RELEASE, MINIMUM, OWN_COMPONENT, spell
from engine.ports.host import HostInfo
from engine.system.env import SystemEnv

NEWEST_API = spell(CURRENT)
OLDEST_API = spell(MINIMUM)


async def version(env: SystemEnv) -> SystemVersion:
    """Return versions. `GoVersion`, which clients print, names Python's instead."""
    machine = await env.host.info()
    language = f"none (Python {machine.python})"
    engine = {
        "ApiVersion": NEWEST_API,
        "Arch": machine.platform,
        "BuildTime": "",
        "Experimental": "false",
        "GitCommit": machine.revision,
        "GoVersion": language,
        "KernelVersion": machine.kernel,
        "MinAPIVersion": OLDEST_API,
        "Os": "linux",
    }
    return SystemVersion(
        Platform=PlatformName("Skep"),
        Components=[
            ComponentVersion("Engine", DOCKER_RELEASE, engine),
            ComponentVersion(OWN_COMPONENT, env.version, {"GitCommit": machine.revision}),
            *_tools(env, machine),
        ],
        Version=DOCKER_RELEASE,
        ApiVersion=NEWEST_API,
        MinAPIVersion=OLDEST_API,
        GitCommit=machine.revision,
        GoVersion=language,
        Arch=machine.platform,
        KernelVersion=machine.kernel,
    )


def _tools(env: SystemEnv, machine: HostInfo) -> list[ComponentVersion]:
    named = (
        (env.settings.current.default_runtime, machine.runtime),
        ("conmon", machine.monitor),
        ("init", machine.init),
    )
    return [
        ComponentVersion(name, tool.version, {"GitCommit": tool.commit})
        for name, tool in named
        if tool.version
    ]
