"""A scope's host names and ports, and the validation of its limits."""

import pytest
from msgspec.structs import replace

from manager.access.admission.core.limits import check_scope_limits, iter_disallowed_hosts
from skep.api.access.scopes import ScopeIndex
from skep.api.errors import InvalidArgument
from skep.api.types.auth.access import Quota
from skep.api.types.services import ServiceSpec
from tests.fakes.web_certificates import make_certificate
from tests.unit.manager.access.admission.harness import SHOP, container, host, labels, port, refused


@pytest.mark.parametrize(
    "name",
    ["a.shop.test", "A.B.Shop.Test./api", "*.shop.test", "*.eu.shop.test", "www.test/shop/a"],
)
def test_host_within_the_scope_is_allowed(teams, name):
    assert teams.create("alice", "shop_web", host(name)).owner == "shop"


@pytest.mark.parametrize(
    "name",
    ["shop.test", "ashop.test", "*.test", "www.test", "www.test/shop2", "blog.shop.test/api"],
)
def test_host_outside_the_scope_is_refused(teams, name):
    for change in (host(name), labels({"skep.http.port": "80", "skep.http.preview-host": name})):
        with refused("the hosts of the scope shop do not allow the host"):
            teams.create("erin", "shop_web", change)


def test_wildcard_does_not_reach_a_host_that_others_serve(teams):
    teams.create("root", "status", host("status.shop.test"))
    teams.create("root", "home", host("www.test"))
    with refused("is in use outside the scope shop"):
        teams.create("alice", "shop_web", host("status.shop.test/login"))
    teams.create("alice", "shop_web", host("www.test/shop"))


def test_another_spelling_does_not_reach_the_path_of_another_scope():
    wide, narrow = replace(SHOP, Hosts=["www.test"]), replace(SHOP, Name="a", Hosts=["www.test/a"])
    spec = ServiceSpec(Labels={"skep.http.port": "80,81", "skep.http.host": "www.test:81/%61/x"})

    assert list(iter_disallowed_hosts(ScopeIndex([wide, narrow]), wide, spec)) == ["www.test/a/x"]


def test_own_certificate_needs_the_whole_host(teams):
    issued = make_certificate("www.test", "a.shop.test")
    teams.add_secret("alice", "tls", {"Data": issued.chain + issued.key})
    certificate = labels({"skep.http.certificate": "tls"})
    with refused("would serve all of www.test"):
        teams.create("alice", "shop_web", host("www.test/shop"), certificate)
    teams.create("alice", "shop_web", host("a.shop.test"), certificate)


def test_service_keeps_its_ports_and_hosts_under_a_narrower_policy(teams):
    teams.create("alice", "shop_web", port(8000), port(0), host("a.shop.test"))
    teams.apply(Ports=[], Hosts=[])
    teams.change("alice", "shop_web", container(Image="v2"))
    with refused("the scope's ports do not include 8001"):
        teams.change("alice", "shop_web", port(8001))


@pytest.mark.parametrize(
    "limits",
    [
        *(
            {"Quota": quota}
            for quota in (Quota(Memory="lots"), Quota(Tasks=-1), Quota(CPUs=float("nan")))
        ),
        {"Quota": Quota(Memory="16")},
        {"Nodes": ["zone"]},
        *({"Hosts": [text]} for text in ("*", "a.test:80", "a.test/..")),
        *({"Ports": [text]} for text in ("0", "90-80", "70000", "80/tcp", "")),
        *(
            {"VaultPaths": [text]}
            for text in ("", "/secret/*", "secret/shop*", "secret/../*", "*/a")
        ),
    ],
)
def test_invalid_limit_is_rejected(limits):
    with pytest.raises(InvalidArgument, match=r"^scope shop: "):
        check_scope_limits(replace(SHOP, **limits))


def test_valid_limits_are_accepted():
    quota = Quota(CPUs=0.5, Memory="8g", Tasks=0)
    assert (
        check_scope_limits(
            replace(SHOP, Quota=quota, Nodes=["node.labels.a == b"], VaultPaths=["*"])
        )
        is None
    )
