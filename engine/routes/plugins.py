"""Routes of `docker plugin`."""

from __future__ import annotations

from typing import Annotated

from starlette.requests import Request

from engine.plugins.catalog import PluginCatalog
from engine.plugins.core.config import list_privileges
from engine.plugins.create import create
from engine.plugins.distribution import push, resolve_plugin
from engine.plugins.env import PluginsEnv
from engine.plugins.install import choose_name, install, upgrade
from engine.plugins.operations import configure, disable, enable, list_plugins, remove, to_api
from engine.routes.progress import ProgressFeed, stream_progress
from skep.api.http.bodies import (
    EmptyResponse,
    JsonResponse,
    StreamResponse,
    build_json_decoder,
    read_json,
)
from skep.api.http.query import Query
from skep.api.http.routing import Depends, Router
from skep.api.types.plugins import PluginPrivilege
from skep.api.types.registry import AuthConfig
from skep.registry.credentials import parse_credentials

router = Router()

_decode_privileges = build_json_decoder(list[PluginPrivilege])
_decode_assignments = build_json_decoder(list[str])


async def _load_env(request: Request) -> PluginsEnv:
    catalog: PluginCatalog = request.app.state.plugins
    return await catalog.load_env()


_Env = Annotated[PluginsEnv, Depends(_load_env)]


def _get_auth(request: Request) -> AuthConfig | None:
    return parse_credentials(request.headers.get("x-registry-auth", ""))


async def _read_array(request: Request) -> bytes:
    """Return a body that is a JSON array. Go clients send `null` for an empty one."""
    raw = await read_json(request)
    return b"[]" if raw.strip() in {b"", b"null"} else raw


@router.get("/plugins")
async def get_plugins(env: _Env, query: Query) -> JsonResponse:
    """List the managed plugins."""
    return JsonResponse(list_plugins(env, query.filters()))


@router.get("/plugins/privileges")
async def get_plugin_privileges(request: Request, env: _Env, query: Query) -> JsonResponse:
    """Return the privileges that a plugin in a registry needs."""
    plugin = await resolve_plugin(env, query.text("remote"), _get_auth(request))
    return JsonResponse(list_privileges(plugin.config))


@router.post("/plugins/pull")
async def install_plugin(request: Request, env: _Env, query: Query) -> StreamResponse:
    """Install a plugin with the privileges in the body."""
    privileges = _decode_privileges(await _read_array(request))
    remote = query.text("remote")
    name = choose_name(remote, query.text("name"))

    async def work(feed: ProgressFeed) -> None:
        await install(env, remote, name, privileges, _get_auth(request), feed)

    lines = await stream_progress(env.clock, work)
    return StreamResponse(lines, headers={"Docker-Plugin-Name": name})


@router.post("/plugins/create")
async def create_plugin(request: Request, env: _Env, query: Query) -> EmptyResponse:
    """Create a plugin from a tar with its configuration and root filesystem."""
    await create(env, query.text("name"), request.stream())
    return EmptyResponse(204)


@router.get("/plugins/{name:path}/json")
async def inspect_plugin(name: str, env: _Env) -> JsonResponse:
    """Inspect a plugin."""
    return JsonResponse(to_api(env.store.resolve(name)))


@router.delete("/plugins/{name:path}")
async def remove_plugin(name: str, env: _Env, query: Query) -> JsonResponse:
    """Remove a plugin."""
    return JsonResponse(to_api(await remove(env, name, force=query.boolean("force"))))


@router.post("/plugins/{name:path}/enable")
async def enable_plugin(name: str, env: _Env, query: Query) -> EmptyResponse:
    """Start a plugin."""
    await enable(env, name, query.integer("timeout"))
    return EmptyResponse(200)


@router.post("/plugins/{name:path}/disable")
async def disable_plugin(name: str, env: _Env, query: Query) -> EmptyResponse:
    """Stop a plugin."""
    await disable(env, name, force=query.boolean("force"))
    return EmptyResponse(200)


@router.post("/plugins/{name:path}/upgrade")
async def upgrade_plugin(name: str, request: Request, env: _Env, query: Query) -> StreamResponse:
    """Upgrade a disabled plugin with the privileges in the body."""
    record = env.store.resolve(name)
    privileges = _decode_privileges(await _read_array(request))

    async def work(feed: ProgressFeed) -> None:
        await upgrade(env, record.id, query.text("remote"), privileges, _get_auth(request), feed)

    lines = await stream_progress(env.clock, work)
    return StreamResponse(lines, headers={"Docker-Plugin-Name": record.name})


@router.post("/plugins/{name:path}/push")
async def push_plugin(name: str, request: Request, env: _Env) -> StreamResponse:
    """Push a plugin to a registry."""
    auth = _get_auth(request)
    return StreamResponse(
        await stream_progress(env.clock, lambda feed: push(env, name, auth, feed))
    )


@router.post("/plugins/{name:path}/set")
async def configure_plugin(name: str, request: Request, env: _Env) -> EmptyResponse:
    """Change the settings of a disabled plugin."""
    record = env.store.resolve(name)
    await configure(env, record.id, _decode_assignments(await _read_array(request)))
    return EmptyResponse(204)
