"""A project's folder, whose commands reach the manager's routes on the simulated cluster."""

from __future__ import annotations

import json
import shlex
from collections.abc import Callable
from dataclasses import replace
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from threading import Lock

import pytest

from manager.images.tracker import ImageTracker
from manager.raft.leadership import ApiRequest
from manager.routing.local_call import serve_local
from skep.client.main import main
from skep.process.clock import SystemClock
from tests.fakes.manager_app import create_test_app
from tests.fakes.scripted_daemon import ScriptedDaemon
from tests.unit.manager.stacks.harness import Shop


class ManagerRoutes(dict[str, object]):
    """The responses of a `ScriptedDaemon` that passes every request to the cluster's leader."""

    def __init__(self, daemon: ScriptedDaemon, shop: Shop) -> None:
        tracker = ImageTracker(shop.env.store, SystemClock(), None)  # no node reports to it
        env = replace(shop.env, image_tracker=lambda: tracker)
        self._daemon, self._shop, self._app = daemon, shop, create_test_app(env)
        self._app.state.open_stream = shop.leader.tunnels.open
        self._lock = Lock()  # the client asks for its images in parallel

    def get(self, path: str) -> object | Callable[[BaseHTTPRequestHandler], None]:
        return super().get(path, self._respond)

    def _respond(self, handler: BaseHTTPRequestHandler) -> None:
        path, _, query = handler.path.partition("?")
        headers = tuple((k.lower().encode(), v.encode()) for k, v in handler.headers.items())
        request = ApiRequest(
            handler.command, path, query.encode(), headers, self._daemon.bodies[-1]
        )
        with self._lock:
            response = self._shop.call(serve_local(self._app, request))
        handler.send_response_only(response.status)
        handler.send_header("Connection", "close")
        handler.end_headers()
        handler.wfile.write(response.body)


class Project:
    """The folder `shop`, with the services `web` and `worker`."""

    def __init__(self, shop: Shop, capsys: pytest.CaptureFixture[str]) -> None:
        self._shop, self._capsys = shop, capsys

    @property
    def images(self) -> set[str]:
        """The images of the live tasks."""
        return {
            image.partition(":")[0] for images in self._shop.images.values() for image in images
        }

    def skep(self, line: str, exit_code: int = 0) -> str:
        """Run a command, check its exit code, and return its errors and output."""
        code = main(shlex.split(line))
        output, errors = self._capsys.readouterr()
        assert code == exit_code, errors + output
        return errors + output

    def deploy(
        self, image: str, flags: str = "", exit_code: int = 0, **labels: dict[str, str]
    ) -> str:
        """Write the compose file with an image and each service's labels, and deploy it."""
        services = {
            name: {
                "image": image,
                "secrets": ["key"],
                "deploy": {"replicas": 2, "labels": labels.get(name, {})},
            }
            for name in ("web", "worker", *labels)
        }
        Path("key.txt").write_text("first")
        Path("compose.yaml").write_text(
            json.dumps({"services": services, "secrets": {"key": {"file": "key.txt"}}})
        )
        return self.skep(f"deploy --resolve-image=never {flags}", exit_code)

    def rotate(self) -> None:
        """Rotate the secret, and let its canaries reach their first gates."""
        Path("new.txt").write_text("second")
        self.skep("secret rotate -d shop_key new.txt")
        self._shop.wait(60)
