"""The examples of docs/reference/gateway-options.md, and a guarded port without its gateway."""

import re
from base64 import b64encode
from functools import partial

import pytest

from tests.integration.cluster.gateway import get, host_netns, load_web, needs_haproxy
from tests.integration.cluster.services import remove_services
from tests.manual import shell
from tests.manual.pages import example
from tests.support.waiting import wait_until

pytestmark = [needs_haproxy, pytest.mark.timeout(600)]

MANAGERS = 1
WIKI = """
services:
  web:
    image: web:1
    deploy:
      labels:
        skep.http.port: 80
        skep.http.host: wiki.example.com
        skep.http.basic-auth-secret: users
        skep.http.maintenance.page: closed
        skep.http.response-header.Content-Security-Policy: |
          default-src 'self';
          img-src *
secrets:
  users:
    file: users.htpasswd
configs:
  closed:
    file: closed.html
"""


@pytest.fixture(scope="module", autouse=True)
def _images(swarm):
    load_web(swarm)


@pytest.fixture(autouse=True)
def _no_services_afterwards(swarm):
    yield
    remove_services(swarm)


def run(swarm, commands):
    """Run an example without the CLI's wait for tasks; `wait_for` awaits its effect."""
    shell.run(swarm[0], re.sub(r"docker service (create|update)", r"\g<0> -d", commands))


def wait_for(swarm, status, host, path="/", *, having=lambda _: True, port=80, **headers):
    """Wait until every node answers so, as seen from the first; return the last response."""
    responses = []

    def is_expected(node):
        try:
            responses.append(
                get(host_netns(swarm[0]), node.address, port, path, {"Host": host, **headers})
            )
        except OSError:
            return False
        return responses[-1].status == status and having(responses[-1])

    for node in swarm:
        wait_until(lambda node=node: is_expected(node), f"{status} from {node.hostname}", 60)
    return responses[-1]


def login(password):
    return {"Authorization": "Basic " + b64encode(f"alice:{password}".encode()).decode()}


def test_redirect_prefix_headers_limits_and_maintenance(swarm):
    run(
        swarm,
        "docker service create --name api --label skep.http.port=80 "
        "--label skep.http.host=example.com/api --label skep.http.strip-prefix=true web:2",
    )
    run(
        swarm,
        "docker service create --name shop -l skep.http.port=80 -l skep.http.host=example.com "
        "-l skep.http.redirect-host=www.example.com,old-shop.example web:1",
    )
    redirect = wait_for(swarm, 308, "www.example.com", "/cart?id=7")
    assert redirect.headers["location"] == "http://example.com/cart?id=7"
    seen = wait_for(
        swarm, 200, "example.com", "/api/orders", having=lambda r: r.version == "2"
    ).echo
    assert (seen["path"], seen["headers"]["x-forwarded-prefix"]) == ("/orders", "/api")
    wait_for(swarm, 200, "example.com")
    tasks = swarm[0].docker("service", "ps", "-q", "shop", "api").stdout

    policy = "default-src 'self'; img-src 'self' data:"
    header = "--label-add=skep.http.response-header"
    swarm[0].docker(
        "service",
        "update",
        "-d",
        "shop",
        f"{header}.Strict-Transport-Security=max-age=31536000; includeSubDomains",
        f"{header}.Content-Security-Policy={policy}",
        "--label-add=skep.http.remove-response-headers=Server,X-Powered-By",
    )
    run(
        swarm,
        "docker service update api --label-add skep.http.max-body-size=10m "
        "--label-add skep.http.rate-limit=600/5m",
    )
    wait_for(swarm, 200, "example.com", having=lambda r: policy in r.headers.values())
    wait_for(swarm, 413, "example.com", "/api", **{"Content-Length": str(10 * 2**20 + 1)})

    run(
        swarm,
        "docker service update shop --label-add skep.http.maintenance=true "
        "--label-add 'skep.http.maintenance.text=Back at 14:00 <UTC>.' "
        "--label-add skep.http.maintenance.allowed-addresses=203.0.113.7",
    )
    page = wait_for(swarm, 503, "example.com")
    assert (b"14:00 &lt;UTC&gt;." in page.body, page.headers["retry-after"]) == (True, "300")
    run(
        swarm,
        "echo '<h1>Back soon</h1>' | docker config create closed-page -\n"
        "docker service update shop --label-add skep.http.maintenance.page=closed-page "
        "--label-rm skep.http.maintenance.text",
    )
    wait_for(swarm, 503, "example.com", having=lambda r: r.body == b"<h1>Back soon</h1>\n")
    shell.run(swarm[0], "printf '{}' | skep config rotate closed-page -")
    wait_for(swarm, 503, "example.com", having=lambda r: r.body == b"{}")
    run(swarm, "docker service update shop --label-add skep.http.maintenance=false")
    wait_for(swarm, 200, "example.com")
    assert swarm[0].docker("service", "ps", "-q", "shop", "api").stdout == tasks


def test_compose_files_of_the_reference_route_and_limit_requests(swarm):
    file, deploy = shell.home(swarm[0]) / "routes.yaml", "skep stack deploy -c routes.yaml"
    file.write_text(example("gateway.md", "compose.yaml"))
    shell.run(swarm[0], f"{deploy} plain")
    file.write_text(example("gateway-options.md", "compose.yaml"))
    shell.run(swarm[0], f"{deploy} limited")

    assert wait_for(swarm, 200, "api.example.com").version == "1"
    response = wait_for(swarm, 200, "example.com", "/api/orders")
    assert response.echo["path"] == "/orders"
    assert response.headers["strict-transport-security"] == "max-age=31536000"
    wait_for(swarm, 413, "example.com", "/api", **{"Content-Length": str(10 * 2**20 + 1)})


def test_password_and_addresses_guard_the_name_and_the_port(swarm):
    host = "staging.example.com"
    run(
        swarm,
        "htpasswd -nbB alice 'correct horse' | docker secret create staging-users -\n"
        "docker service create --name staging -p 8091:80 -l skep.http.port=80 "
        f"-l skep.http.host={host} -l skep.http.basic-auth-secret=staging-users web:1",
    )
    for port in (80, 8091):
        wait_for(swarm, 200, host, port=port, **login("correct horse"))
        wait_for(swarm, 401, host, port=port)

    run(swarm, "htpasswd -nbB alice 'battery staple' | skep secret rotate staging-users -")
    wait_for(swarm, 401, host, **login("correct horse"))
    wait_for(swarm, 200, host, **login("battery staple"))
    read_log = partial(shell.run, swarm[0], "skep gateway logs")
    wait_until(lambda: "password is missing or wrong" in read_log(), "the refusal in the log")
    assert "horse" not in read_log()

    run(
        swarm,
        "docker service update staging "
        "--label-add skep.http.allowed-addresses=203.0.113.7,198.51.100.0/24,2001:db8::/32",
    )
    wait_for(swarm, 403, host, **login("battery staple"), **{"X-Forwarded-For": "203.0.113.7"})
    label = f"skep.http.allowed-addresses={swarm[0].address}"
    swarm[0].docker("service", "update", "-d", "--label-add", label, "staging")
    wait_for(swarm, 200, host, port=8091, **login("battery staple"))
    assert "staging (basic-auth, allowed-addresses)" in swarm[0].skep("gateway", "status")

    # Without the redirect to the gateway, the kernel would balance an unguarded port by connection.
    for node in swarm:
        node.freeze()  # or the daemon would restore the table at once
        try:
            shell.run(node, "nft delete $(nft list tables | grep -e '-gateway$')")
            with pytest.raises(ConnectionRefusedError):
                get(host_netns(swarm[0]), node.address, 8091)
        finally:
            node.thaw()


def test_stack_file_needs_to_mount_neither_the_secret_nor_the_page(swarm):
    directory, host = shell.home(swarm[0]), "wiki.example.com"
    (directory / "wiki.yaml").write_text(WIKI)
    (directory / "closed.html").write_text("closed")
    shell.run(
        swarm[0], "htpasswd -cb users.htpasswd alice secret\nskep stack deploy -c wiki.yaml wiki"
    )

    response = wait_for(swarm, 200, host, **login("secret"))
    assert response.headers["content-security-policy"] == "default-src 'self'; img-src *"
    wait_for(swarm, 401, host)
    swarm[0].docker("service", "update", "-d", "--label-add=skep.http.maintenance=on", "wiki_web")
    assert wait_for(swarm, 503, host, **login("secret")).body == b"closed"
    plan = shell.run(swarm[0], "skep stack plan -c wiki.yaml wiki || true")
    assert "Warning (access): service wiki_web: its maintenance ends" in plan
