"""Real servers without a health check: a release gets traffic only once it answers."""

import json

import pytest
import yaml

from tests.integration.cluster.gateway import host_netns
from tests.integration.cluster.services import remove_services
from tests.integration.cluster.steady_client import steady_load
from tests.integration.cluster.task_networks import try_http_get
from tests.manual.pages import example
from tests.support.waiting import wait_until

PORT = 8093
SERVER = "echo up >/index.html; httpd -f -h / -p"
FAILING_SERVER = "nc -ll -p 8000 -e sh -c 'read line; echo HTTP/1.0 500 Broken'"
TRUNCATING_SERVER = (
    "printf 'HTTP/1.0 200 OK\\r\\nContent-Length: 9\\r\\n\\r\\nup' >/page; "
    "nc -ll -p 8000 -e sh -c 'read line; cat /page'"
)


@pytest.mark.slow
def test_bad_releases_get_no_request_and_a_moved_port_loses_none(swarm, tmp_path):
    manager, file = swarm[0], tmp_path / "compose.json"

    def deploy(command, target, *flags):
        web = {
            "image": "busybox",
            "command": ["sh", "-c", command],
            "stop_signal": "SIGKILL",
            "ports": [f"{PORT}:{target}"],
            "deploy": {"update_config": {"monitor": "300ms"}},
        }
        file.write_text(json.dumps({"services": {"web": web}}))
        manager.skep("stack", "deploy", "--resolve-image=never", *flags, "-c", str(file), "site")

    def read_status():
        return manager.skep("stack", "status", "--format", "json", "site")

    try:
        deploy(f"{SERVER} 8000", 8000)
        wait_until(lambda: not json.loads(read_status())["Services"][0]["Unproven"], "an answer")
        wait_until(lambda: try_http_get(host_netns(manager), manager.address, PORT), "the port")
        with steady_load(host_netns(manager), manager.address, PORT, 10) as stats:
            for command, target, fault in (
                (f"{SERVER} 127.0.0.1:8000", 8000, "site_web listens on 127.0.0.1:8000 only"),
                (f"{SERVER} 8000", 80, "listens on port 8000, but not on port 80"),
                (FAILING_SERVER, 8000, "answers GET / on port 8000 with the status 500"),
                (TRUNCATING_SERVER, 8000, "gives no complete HTTP response"),
            ):
                deploy(command, target, "--detach", "--replace")
                wait_until(lambda fault=fault: fault in read_status(), fault, 60)
            deploy(f"{SERVER} 9000", 9000, "--replace")
        assert (stats.sent > 0, stats.lost) == (True, [])
    finally:
        remove_services(swarm)


@pytest.mark.slow
def test_health_path_needs_no_program_in_the_image_and_holds_a_bad_release_back(swarm, tmp_path):
    manager, file = swarm[0], tmp_path / "compose.json"

    def deploy(page, *flags):
        web = {
            "image": "busybox",
            "command": ["sh", "-c", f"echo up >/{page}; httpd -f -h / -p 8000"],
            "stop_signal": "SIGKILL",
            **yaml.safe_load(example("readiness.md", "health-path")),
            "deploy": {"update_config": {"monitor": "300ms"}},
        }
        file.write_text(json.dumps({"services": {"web": web}}))
        manager.skep("stack", "deploy", "--resolve-image=never", *flags, "-c", str(file), "path")

    def read_status():
        return manager.skep("stack", "status", "--format", "json", "path")

    try:
        deploy("healthz")
        assert "(healthy)" in "".join(n.docker("ps", "-f=name=path_web").stdout for n in swarm)
        deploy("other", "--detach")
        fault = "GET /healthz on port 8000 gets the status 404"
        wait_until(lambda: fault in read_status(), fault, 60)
    finally:
        remove_services(swarm)
