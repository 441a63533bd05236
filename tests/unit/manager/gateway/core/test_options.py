"""A service's options, from its labels, secrets and configs to its route."""

import pytest
from msgspec.structs import replace

from manager.gateway.core.options import build_options
from manager.gateway.core.traefik_provider import build_traefik_configuration
from manager.secrets.kinds import CONFIG, SECRET
from manager.secrets.operations import create_object, remove_object
from manager.secrets.rotate import rotate_secret_or_config
from skep.api.access.principal import SYSTEM
from skep.api.compatibility import CompatibilityLevel
from skep.api.errors import Conflict, InvalidArgument
from skep.api.labels.guards import keep_guards
from skep.api.types.configs import ConfigSpec
from skep.api.types.networking.gateway import HostRule
from skep.api.types.networking.http_options import NO_OPTIONS, HttpOptions, PasswordFile, RateLimit
from skep.api.types.secrets import SecretSpec
from skep.api.types.services import ServiceSpec
from tests.fakes.acme import https_cluster, https_spec
from tests.unit.manager.dispatcher.overlay_harness import on_net, overlay_harness

HASH = "$apr1$salt$" + "a" * 22
STACK = {"com.docker.stack.namespace": "shop"}


@pytest.fixture
async def cluster():
    async with https_cluster() as started:
        await started.add_secret("users", f"alice:{HASH}".encode())
        await create_object(started.env, CONFIG, ConfigSpec(Name="page", Data=b"<h1>Closed</h1>"))
        yield started


async def create(cluster, options, hosts="shop.test", name="web", **labels):
    labels |= {f"skep.http.{key}": value for key, value in options.items()}
    await cluster.services.create(https_spec(hosts, None, name, **labels))
    return cluster.route(name)


async def rotate(cluster, kind, name, data):
    return await rotate_secret_or_config(cluster.env, kind, name, data, SYSTEM)


async def test_labels_become_options(cluster):
    labels = {
        "strip-prefix": "Yes",
        "allowed-addresses": "10.0.0.1,\n2001:DB8::/32",
        "max-body-size": "1.5 MB",
        "rate-limit": "10r/s",
        "remove-response-headers": "Server, X-Powered-By",
        "response-header.A-Policy": "default-src 'self';\r\n  report-uri /a%20b,c\n",
        "response-header.B-Quoted": '"max-age=1; preload"',
        "response-header.C-List": "'a' 'b'",
        "response-header.Clear-Site-Data": '"cache"',
    }

    assert (await create(cluster, labels, "shop.test/api")).options == HttpOptions(
        strips_prefix=True,
        allowed_subnets=("10.0.0.1/32", "2001:db8::/32"),
        max_body_bytes=3 * 2**19,
        rate_limit=RateLimit(10, 1),
        response_headers=(
            ("server", ""),
            ("x-powered-by", ""),
            ("a-policy", "default-src 'self'; report-uri /a%20b,c"),
            ("b-quoted", "max-age=1; preload"),
            ("c-list", "'a' 'b'"),
            ("clear-site-data", '"cache"'),
        ),
    )
    assert (await create(cluster, {"maintenance": "off"}, "b.test", "b")).options == NO_OPTIONS


@pytest.mark.parametrize(
    ("name", "value", "reason"),
    [
        ("basic-auth-secret", "missing", "secret not found: missing"),
        ("basic-auth-secret", f"alice:{HASH}", "write the name of a secret with an htpasswd file$"),
        ("basic-auth-secret", "", "write the name of a secret"),
        ("allowed-addresses", "", "it is empty"),
        ("allowed-addresses", "10.0.0.1 10.0.0.2", "is not an address"),
        ("max-body-size", "0", "write a size above 0"),
        ("rate-limit", "100", "such as 10/s"),
        ("rate-limit", "0/s", "such as 10/s"),
        ("rate-limit", "1/2d", "up to a day"),
        ("rate-limit", "1/500ms", "a whole number of seconds"),
        ("response-header.X-A", "a\rb", "printable ASCII"),
        ("response-header.X-A", " ", "to remove a header, use"),
        ("response-header.X-A", "a" * 3500, "exceed 3500 bytes"),
        ("response-header.X A", "a", "is not a header name"),
        ("response-header.", "a", "is not a header name"),
        ("response-header.Content-Length", "1", "cannot be changed"),
        ("remove-response-headers", "Transfer-Encoding", "cannot be changed"),
        ("redirect-host", "a.test=elsewhere.test", "must redirect to a name in skep.http.host"),
        ("redirect-host", "shop.test/old", "also leads to the tasks"),
        ("redirect-host", "a.test=shop.test/new", "changes only the host name"),
        ("redirect-host", "a.test=", "it is empty"),
        ("maintenance.page", "missing", "config not found: missing"),
    ],
    ids=lambda value: value[:30],
)
async def test_invalid_label_is_refused_by_name(cluster, name, value, reason):
    with pytest.raises(InvalidArgument, match=f"label skep.http.{name}: .*{reason}"):
        await create(cluster, {name: value})


async def test_redirecting_name_is_claimed_and_gets_a_certificate(cluster):
    labels = {"redirect-host": "WWW.a.test, https://www.b.test/=b.test", "certificate": "acme"}
    await cluster.elect()

    route = await create(cluster, labels, "a.test,b.test")

    assert route.hosts[2:] == (
        HostRule(name="www.a.test", redirect_to="a.test"),
        HostRule(name="www.b.test", redirect_to="b.test"),
    )
    await cluster.until(lambda: "www.b.test" in cluster.served())
    for hosts, options in (("www.a.test", {}), ("c.test", {"redirect-host": "a.test"})):
        with pytest.raises(Conflict, match="already in use by service 'web'"):
            await create(cluster, options, hosts, "other")


async def test_stack_prefers_its_own_secret_and_an_unusable_one_admits_nobody(cluster):
    route = await create(cluster, {"basic-auth-secret": "users"}, **STACK)
    assert route.options.passwords.hashes == (("alice", HASH),)

    await cluster.add_secret("shop_users", b"hunter2")

    assert cluster.route().options.passwords == PasswordFile()
    (problem,) = cluster.problems()
    assert "cannot use secret shop_users: line 1" in problem
    assert "hunter2" not in problem


async def test_guards_that_an_older_release_stored_unchecked_admit_nobody(cluster):
    labels = {"port": "80", "basic-auth-secret": "a b", "allowed-addresses": "office"}

    options = build_options(
        cluster.services.store.view(), {f"skep.http.{key}": text for key, text in labels.items()}
    )

    assert options == HttpOptions(passwords=PasswordFile(), allowed_subnets=())


async def test_secret_and_config_in_use_stay_usable(cluster):
    await create(cluster, {"basic-auth-secret": "users", "maintenance.page": "page"})

    for kind, name, data, reason in (
        (SECRET, "users", b"alice:plain", "has no bcrypt"),
        (CONFIG, "page", b"x" * 30000, "the limit is 24576"),
        (CONFIG, "page", b"\x89PNG\0", "it is not text"),
    ):
        with pytest.raises(InvalidArgument, match=reason):
            await rotate(cluster, kind, name, data)
        with pytest.raises(InvalidArgument, match=r"in use by .*web"):
            await remove_object(cluster.env, kind, name)


async def test_built_in_page_shows_the_text_as_text(cluster):
    labels = {"maintenance": "true", "maintenance.text": "<b>{0} & é"}

    page = (await create(cluster, labels | {"maintenance.retry-after": "1h"})).options.maintenance

    assert "&lt;b&gt;{0} &amp; é" in page.body.decode()
    assert (page.content_type, page.retry_after_s) == ("text/html; charset=utf-8", 3600)


async def test_rotations_reach_the_nodes_and_traefik_gets_no_guarded_service():
    async with overlay_harness() as harness:
        cluster, env = harness.cluster, harness.cluster.cluster.env
        await create_object(env, SECRET, SecretSpec(Name="users", Data=f"a:{HASH}".encode()))
        await create_object(env, CONFIG, ConfigSpec(Name="page", Data=b"old"))
        labels = {"port": "80", "host": "a.test", "basic-auth-secret": "users"}
        labels |= {"maintenance": "true", "maintenance.page": "page"}
        spec = replace(on_net(2), Labels={f"skep.http.{key}": text for key, text in labels.items()})
        service_id = await cluster.create(spec)
        view = harness.views["w1"]
        await cluster.settle(lambda: len(view.targets("net", service_id)) == 2)

        def get_options():
            return view.networks["net"][1][service_id].http.options

        await rotate_secret_or_config(env, SECRET, "users", f"b:{HASH}".encode(), SYSTEM)
        await cluster.settle(lambda: get_options().passwords.hashes == (("b", HASH),))
        await rotate_secret_or_config(env, CONFIG, "page", "[1]".encode("utf-16"), SYSTEM)
        await cluster.settle(lambda: get_options().maintenance.body == b"[1]")

        assert get_options().maintenance.content_type == "application/json"
        assert build_traefik_configuration(cluster.store.view()) == {}


@pytest.mark.parametrize(("level", "redirects"), [("0.4.0", False), ("0.5.0", True)])
async def test_level_decides_whether_a_prefix_is_redirected(cluster, level, redirects):
    (stored,) = cluster.env.store.view().clusters
    updated = replace(stored, compatibility_level=CompatibilityLevel(level))
    await cluster.env.store.update(lambda tx: tx.clusters.update(updated))

    route = await create(cluster, {"strip-prefix": "true"}, "shop.test/api")

    assert route.options == HttpOptions(strips_prefix=True, redirects_prefix=redirects)


async def test_preflight_needs_its_label_and_no_automatic_rollback_allows_it_again(cluster):
    closed = {"skep.http.port": "80", "skep.http.basic-auth-secret": "users"}
    opened = closed | {"skep.http.allow-preflight": "true"}
    restored = keep_guards(ServiceSpec(Labels=closed), ServiceSpec(Labels=opened)).Labels

    assert (await create(cluster, {}, **opened)).options.allows_preflight
    assert not build_options(cluster.env.store.view(), restored).allows_preflight
