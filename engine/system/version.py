"""Report the versions of the engine and of the binaries that it runs."""

from __future__ import annotations

from engine.runtime.ports.host import HostInfo
from engine.system.env import SystemEnv
from skep.api.types.system import ComponentVersion, PlatformName, SystemVersion
from skep.api.versions import CURRENT, DOCKER_RELEASE, MINIMUM, SKEP_COMPONENT, format_version

NEWEST_API = format_version(CURRENT)
OLDEST_API = format_version(MINIMUM)


async def version(env: SystemEnv) -> SystemVersion:
    """Return the response of `GET /version`; `GoVersion` reports the Python version instead."""
    host = await env.host.info()
    go_version = f"none (Python {host.python})"
    engine_details = {
        "ApiVersion": NEWEST_API,
        "Arch": host.platform,
        "BuildTime": "",
        "Experimental": "false",
        "GitCommit": host.revision,
        "GoVersion": go_version,
        "KernelVersion": host.kernel,
        "MinAPIVersion": OLDEST_API,
        "Os": "linux",
    }
    return SystemVersion(
        Platform=PlatformName("Skep"),
        Components=[
            ComponentVersion("Engine", DOCKER_RELEASE, engine_details),
            ComponentVersion(SKEP_COMPONENT, env.version, {"GitCommit": host.revision}),
            *_list_tool_components(env, host),
        ],
        Version=DOCKER_RELEASE,
        ApiVersion=NEWEST_API,
        MinAPIVersion=OLDEST_API,
        GitCommit=host.revision,
        GoVersion=go_version,
        Arch=host.platform,
        KernelVersion=host.kernel,
    )


def _list_tool_components(env: SystemEnv, host: HostInfo) -> list[ComponentVersion]:
    tools = (
        (env.settings.current.default_runtime, host.runtime),
        ("conmon", host.monitor),
        ("init", host.init),
    )
    return [
        ComponentVersion(name, tool.version, {"GitCommit": tool.commit})
        for name, tool in tools
        if tool.version
    ]
