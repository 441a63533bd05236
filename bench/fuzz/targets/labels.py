"""Labels of a service, one `key=value` a line, as the managers validate them."""

from __future__ import annotations

from bench.fuzz.target import Shape, Target
from manager.services.core.services import check_service_spec
from manager.state.core.storable import SPEC_LIMIT_BYTES
from manager.upgrades.core.features import WriteRequest, find_missing_feature
from skep.api.labels.check import MAX_LABEL_COUNT
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.services import ReplicatedJob, ServiceMode, ServiceSpec
from skep.api.types.tasks import TaskSpec


def _check(data: bytes) -> None:
    lines = data.decode(errors="replace").split("\n", 2 * MAX_LABEL_COUNT)
    spec = ServiceSpec(
        Name="a",
        Labels={key: value for key, _, value in (line.partition("=") for line in lines)},
        Mode=ServiceMode(ReplicatedJob=ReplicatedJob() if b"skep.schedule=" in data else None),
        TaskTemplate=TaskSpec(ContainerSpec=ContainerSpec(Image="a")),
    )
    find_missing_feature(WriteRequest("/services/create", spec), 2)
    check_service_spec(spec)


TARGETS = (
    Target(
        name="labels",
        run=_check,
        limit_bytes=SPEC_LIMIT_BYTES,
        shapes=(
            Shape(unit=b"a<N>=\n"),
            Shape(unit=b"skep.<N>=\n"),
            Shape(unit=b"skep.<N>" + b"rolelostrut" * 9 + b"=\n"),
            Shape(b"skep.", b"rollout."),
            Shape(b"skep.rebalance=", b"a"),
            Shape(b"skep.ingress.health-port=", b"9"),
            Shape(b"skep.schedule=", b"*,", suffix=b"1 * * * *"),
            Shape(b"skep.schedule=", b"9", suffix=b" * * * *"),
            Shape(b"skep.schedule=0 0 */31 * ", b"1#5,", suffix=b"2#5"),
            Shape(b"skep.schedule=@daily\nskep.schedule.timezone=", b"a/"),
            Shape(b"skep.autoscale.max=9\nskep.autoscale.memory=1", b" ", suffix=b"g"),
            Shape(b"skep.depends_on=", b"a,"),
            Shape(b"skep.depends_on=a", b" ", suffix=b"b"),
            Shape(b"skep.rollout.strategy=canary\nskep.rollout.steps=", b"1:1s,"),
            Shape(b"skep.rollout.strategy=canary\nskep.rollout.bake=", b"1s"),
        ),
        words=(
            *(b"skep.", b"rollout.", b"schedule", b"=", b"\n", b"<N>", b" ", b",", b":", b'"'),
            *(b"*", b"-", b"/", b"#", b"L", b"0", b"59", b"sun", b"healthy", b"@daily", b"\0"),
        ),
    ),
)
