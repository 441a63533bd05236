"""A changed target port neither cuts off the old tasks nor opens a guard."""

import pytest

from manager.dispatcher.core.port_moves import find_former_ports, with_former_ports
from manager.state.core.query import View
from manager.state.core.state import empty_state
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from skep.api.labels.table.http_options import HTTP_ALLOWED_ADDRESSES
from skep.api.types.cluster_networks import Endpoint, PortConfig
from skep.api.types.deploys.readiness import ReadinessReport
from skep.api.types.networking.gateway import HttpRoute
from skep.api.types.networking.overlay import OverlayService
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskSpec, TaskStatus

VIEW = View(empty_state())  # without a cluster, the newest level applies
OLD, NEW = (Endpoint(Ports=[PortConfig(PublishedPort=8080, TargetPort=n)]) for n in (80, 90))


def test_task_without_report_keeps_its_target_until_the_endpoint_is_allocated_again():
    assert find_former_ports(VIEW, Service(id="s", endpoint=NEW), Task(id="t", endpoint=OLD)) == {
        90: 80
    }


def test_route_keeps_the_port_on_which_the_task_listens():
    service = Service(id="s", spec_version=1, spec=ServiceSpec(Labels={"skep.http.port": "90"}))
    status = TaskStatus(Readiness=ReadinessReport(OtherPorts=(80,)))
    task = Task(id="t", service_labels={"skep.http.port": "80"}, status=status)
    sent = OverlayService(id="s", names=(), ports=tuple(NEW.Ports), http=HttpRoute(port=90))

    kept = with_former_ports(sent, find_former_ports(VIEW, service, task))

    assert (kept.http.port, [*kept.ports]) == (80, OLD.Ports)


@pytest.mark.parametrize(
    ("template", "former"), [(TaskSpec(), {}), (TaskSpec(ForceUpdate=1), {50051: 80})]
)
def test_route_waits_for_an_unreported_port_only_if_the_task_is_replaced(template, former):
    spec = ServiceSpec(Labels={"skep.http.port": "50051"}, TaskTemplate=template)
    status = TaskStatus(Readiness=ReadinessReport(OtherPorts=(80,)))
    task = Task(id="t", service_labels={"skep.http.port": "80"}, status=status)

    assert find_former_ports(VIEW, Service(id="s", spec_version=1, spec=spec), task) == former


def test_unguarded_port_never_leads_to_the_guarded_port():
    spec = ServiceSpec(Labels={"skep.http.port": "80", HTTP_ALLOWED_ADDRESSES.name: "10.0.0.0/8"})

    assert (
        find_former_ports(
            VIEW, Service(id="s", spec=spec, endpoint=NEW), Task(id="t", endpoint=OLD)
        )
        == {}
    )
