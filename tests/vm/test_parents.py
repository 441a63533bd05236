"""The keeper restores a macvlan network's parent, which needs a kernel with dummy interfaces."""

from __future__ import annotations

import pytest

from engine.networks.create import create
from engine.networks.open_sandbox import open_sandbox
from skep.api.types.networks import NetworkCreateRequest
from tests.integration.node.network_harness import request
from tests.integration.node.overlay_encryption import run_keeper
from tests.integration.node.overlay_harness import fetch_name, overlay_nodes, serve_name
from tests.support.waiting import wait_until


@pytest.mark.parametrize("command", ["del {}", "set {} down"])
def test_parent_returns_with_the_containers_interfaces(command: str) -> None:
    with overlay_nodes(1) as (node,), run_keeper(node):
        node.run(create(node.env, NetworkCreateRequest(Name="lab", Driver="macvlan")))
        node.run(open_sandbox(node.env, request("a", lab="")))
        address = node.run(open_sandbox(node.env, request("b", lab=""))).endpoints["lab"].IPAddress

        def is_answering() -> bool:
            try:
                return fetch_name(node, "a", address, timeout_s=1) == "b"
            except OSError:
                return False

        with serve_name(node, "b"):
            assert is_answering()
            parent = node.env.store.get("lab").parent
            node.run_on_host("ip", "link", *command.format(parent).split())

            wait_until(is_answering, "the containers to reach each other again")
