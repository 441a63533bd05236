"""Dockerfile builds from the client's files to the image store, without a daemon."""

from __future__ import annotations

import asyncio
import io
import tarfile
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest
import pytest_asyncio

from engine.builder.cache.core.usage import PruneRule, sum_reclaimed_bytes
from engine.builder.cache.prune import list_cache_usage, prune
from engine.builder.dockerfile.errors import DockerfileError
from engine.builder.dockerfile.instructions import LineRange
from engine.builder.exporters.export import export
from engine.builder.plan.options import StepLimits
from engine.builder.progress.events import VertexWarning
from engine.builder.requests import Export
from engine.builder.snapshots.views import view_layers
from engine.builder.subrequests import run_subrequest
from engine.images.load import load
from engine.images.remove import remove
from skep.registry.core.digest import layout_blob_path
from tests.fakes.layout_store import LayoutStore
from tests.integration.node.builder.harness import BuildHarness, running_builder
from tests.integration.node.image_store import stream_chunks
from tests.integration.node.images import (
    ImageFile,
    ImageSpec,
    busybox_layer,
    docker_archive,
    make_layer,
)

pytestmark = pytest.mark.asyncio(loop_scope="module")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def shared_harness() -> AsyncIterator[BuildHarness]:
    """Share one builder among the tests of this module."""
    async with running_builder() as harness:
        yield harness


@pytest_asyncio.fixture(loop_scope="module")
async def harness(shared_harness: BuildHarness, tmp_path: Path) -> AsyncIterator[BuildHarness]:
    """Yield the shared builder, and fail the test if it leaks resources."""
    shared_harness.client.folders["context"] = tmp_path
    yield shared_harness
    leaks = {name: resources for name, resources in shared_harness.leftovers().items() if resources}
    assert leaks == {}


async def test_image_is_built_configured_and_tagged(harness: BuildHarness, tmp_path: Path) -> None:
    (tmp_path / "f").write_text("f")

    image = await harness.build(
        'FROM busybox\nENV A=b\nCOPY f /f\nRUN echo $A > /g\nLABEL l=m\nCMD ["/f"]', "a:1,b"
    )

    store = harness.env.images.store
    assert store.references(image.id) == ["docker.io/library/a:1", "docker.io/library/b:latest"]
    assert (image.config.Cmd, image.config.Labels, len(image.diff_ids)) == (["/f"], {"l": "m"}, 3)


DOCKERFILE = """FROM busybox AS one
COPY f /f
RUN date +%N > /time
FROM one
LABEL a=b
COPY --from=one /time /copied
WORKDIR /work
"""


async def test_unchanged_build_gives_the_same_image(harness: BuildHarness, tmp_path: Path) -> None:
    (tmp_path / "f").write_text("same")
    first = await harness.build(DOCKERFILE, "same:1")

    again = await harness.build(DOCKERFILE, "same:2")

    assert first.id == again.id
    assert all(harness.cache_hits())


async def test_rebuild_after_image_removal_and_restart_gives_the_same_image(
    harness: BuildHarness, tmp_path: Path
) -> None:
    """The layer tars are written again, and must have the same bytes."""
    (tmp_path / "f").write_text("again")
    first = await harness.build(DOCKERFILE)
    await remove(harness.env.images, first.id)
    await harness.restart()

    again = await harness.build(DOCKERFILE)

    assert first.id == again.id
    assert all(harness.cache_hits())


async def test_cache_survives_removal_and_reload_of_the_base_image(
    harness: BuildHarness,
) -> None:
    dockerfile = "FROM busybox\nRUN date +%N > /base-time"
    await harness.build(dockerfile)
    await remove(harness.env.images, "busybox", force=True)
    await harness.load_busybox()

    await harness.build(dockerfile)

    assert harness.cache_hits() == [True]


async def test_base_image_may_be_removed_between_build_and_export(harness: BuildHarness) -> None:
    """The new image takes over the base layers; without an export they are deleted."""
    images = harness.env.images
    exporters = [Export(kind="moby", attributes={"name": "stands:1"})]
    for exports in (exporters, []):
        layer = make_layer([ImageFile("once", bytes([len(exports)]))])
        archive = docker_archive([ImageSpec(["removed:1"], [layer], {})])
        async for _ in load(images, stream_chunks(archive)):
            pass
        base = images.store.resolve("removed:1")
        async with harness.build_result("FROM removed:1\nENV alone=1") as built:
            await remove(images, "removed:1")
            await export(harness.env, built, exports, harness.client, harness.journal)
        await harness.env.tracker.drain("base:", 10)

        assert bool(exports) == images.blobs.has(base.layer_digests[0])
        assert bool(exports) == images.snapshotter.has_layer(base.chain_ids[0])


async def test_built_image_can_be_a_base_image(harness: BuildHarness) -> None:
    first = await harness.build("FROM busybox\nRUN echo a > /a", "below:1")

    image = await harness.build("FROM below:1\nRUN cat /a\nRUN echo b > /b")

    assert first.chain_ids == image.chain_ids[:2]
    assert harness.output() == "a\n"


async def test_identical_layers_of_different_builds_are_deduplicated(harness: BuildHarness) -> None:
    """The second build runs the step again, and its diff id matches an existing layer."""
    dockerfile = "FROM busybox\nRUN touch -t 202001010000 /one"
    first = await harness.build(dockerfile)

    again = await harness.build(dockerfile, no_cache=())

    assert first.chain_ids == again.chain_ids
    layers = [
        record.disk_name
        for record in harness.env.cache.all()
        if record.disk_name == first.chain_ids[-1]
    ]
    assert len(layers) == 2


async def test_copy_link_layer_is_reused_on_a_different_base(
    harness: BuildHarness, tmp_path: Path
) -> None:
    (tmp_path / "f").write_text("linked")
    lines = "COPY --link f /dir/f\nRUN cat /dir/f"

    for base in ("1", "2"):
        await harness.build(f"FROM busybox\nRUN echo {base} > /base\n{lines}")

    assert harness.output() == "linked"


async def test_source_date_epoch_sets_the_creation_time(harness: BuildHarness) -> None:
    image = await harness.build(
        "FROM busybox\nRUN true", build_args={"SOURCE_DATE_EPOCH": "1700000000"}
    )

    assert image.created.startswith("2023-11-14T22:13:20")


async def test_tar_and_local_exporters_send_files_to_the_client(harness: BuildHarness) -> None:
    async with harness.build_result("FROM scratch\nCOPY --from=busybox /etc/passwd /etc/") as built:
        exports = [Export(kind="tar", index=0), Export(kind="local", index=1)]
        response = await export(harness.env, built, exports, harness.client, harness.journal)

    with tarfile.open(fileobj=io.BytesIO(harness.client.tars[0])) as tar:
        assert tar.getnames() == ["etc", "etc/passwd"]
    assert (harness.client.sent[1], response) == (["etc"], {})


async def test_error_carries_its_dockerfile_location(harness: BuildHarness) -> None:
    with pytest.raises(DockerfileError, match='"/nope": not found') as caught:
        await harness.build("FROM busybox\nCOPY nope /")

    error = caught.value
    assert (error.filename, error.source) == ("Dockerfile", b"FROM busybox\nCOPY nope /")
    assert error.lines == (LineRange(2, 2),)


async def test_unavailable_base_image_error_points_at_its_line(
    harness: BuildHarness,
) -> None:
    contexts = {"base": f"oci-layout://folder@sha256:{'0' * 64}"}

    with pytest.raises(DockerfileError, match="unknown store oci:folder") as caught:
        await harness.build("FROM busybox\nCOPY --from=base / /", named_contexts=contexts)

    assert caught.value.lines == (LineRange(2, 2),)


async def test_oci_layout_layers_stay_cached_for_later_builds(
    harness: BuildHarness, tmp_path: Path
) -> None:
    """The build cache keeps the blobs as they were sent, even if no image uses them."""
    store = harness.client.stores["oci:folder"] = LayoutStore(tmp_path)
    layers = make_layer([ImageFile("f", b"f")]), busybox_layer()
    contexts = {"base": f"oci-layout://folder:latest@{store.add_image(*layers)}"}
    dockerfile = "FROM base\nRUN date +%N > /time"
    first = await harness.build(dockerfile, "first", named_contexts=contexts)
    await remove(harness.env.images, "first")
    await harness.restart()
    for blob in first.layer_digests[:2]:
        (tmp_path / layout_blob_path(blob)).unlink()

    again = await harness.build(dockerfile, "again", named_contexts=contexts)

    assert (first.id, first.layer_digests) == (again.id, again.layer_digests)
    await remove(harness.env.images, "again")
    await prune(harness.env, PruneRule(all=True))
    assert not any(map(harness.env.images.blobs.has, again.layer_digests))


async def test_prune_empties_the_cache_and_keeps_images_intact(harness: BuildHarness) -> None:
    image = await harness.build("FROM busybox\nRUN echo kept > /kept", "kept:1")
    await harness.build("FROM busybox\nRUN --mount=type=cache,target=/c echo c > /c/f", "gone:1")
    await remove(harness.env.images, "gone:1")

    pruned = await prune(harness.env, PruneRule(all=True))

    assert sum_reclaimed_bytes(pruned) > 0
    assert await list_cache_usage(harness.env) == []
    assert (harness.layer(tuple(image.chain_ids)) / "kept").read_text() == "kept\n"
    images = harness.env.images
    assert images.store.chains_in_use() == images.snapshotter.layers()


async def test_lint_warnings_are_reported_and_can_fail_the_build(
    harness: BuildHarness,
) -> None:
    await harness.build("FROM busybox\nCMD echo hi")
    warnings = [event.short for event in harness.journal.events if isinstance(event, VertexWarning)]

    with pytest.raises(DockerfileError, match="lint violation found for rules: JSONArgs"):
        await harness.build("# check=error=true\nFROM busybox\nCMD echo hi")

    assert [warning.startswith("JSONArgsRecommended: ") for warning in warnings] == [True]


async def test_limit_that_the_kernel_lacks_is_named_in_a_warning(harness, monkeypatch) -> None:
    kernel = harness.env.containers.kernel
    features = replace(kernel.features(), controllers=kernel.features().controllers - {"memory"})
    monkeypatch.setattr(kernel, "features", lambda: features)

    await harness.build("FROM busybox\nRUN true", limits=StepLimits(memory_bytes=64 << 20))

    [warning] = [event for event in harness.journal.events if isinstance(event, VertexWarning)]
    assert "does not support memory limit" in warning.short


@pytest.mark.parametrize(
    ("subrequest", "expected"),
    [
        ("frontend.lint", b'"ruleName":"JSONArgsRecommended"'),
        ("frontend.targets", b'"name":"last"'),
        ("frontend.outline", b'"name":"V"'),
        ("frontend.subrequests.describe", b'"name":"frontend.outline"'),
    ],
)
async def test_subrequests_are_answered_without_a_build(
    harness: BuildHarness, subrequest: str, expected: bytes
) -> None:
    request = harness.request("FROM busybox AS last\nARG V=1\nRUN echo $V\nCMD echo hi")

    files = await run_subrequest(harness.env, request, harness.client, harness.journal, subrequest)

    assert expected in files["result.json"]
    assert (b"1" if "lint" in subrequest else b"0") == files["result.statuscode"]
    assert harness.cache_hits() == []


async def test_heredocs_work_as_scripts_files_and_stdin(harness: BuildHarness) -> None:
    await harness.build(
        "FROM busybox\nENV A=b\nRUN <<EOF\necho $A\necho two\nEOF\n"
        "RUN <<EOF\n#!/bin/cat\nthree\nEOF\nRUN sed s/o/ou/ <<EOF\nfor\nEOF\n"
    )

    assert harness.output() == "b\ntwo\n#!/bin/cat\nthree\nfour\n"


async def test_workdir_inherits_the_group_of_a_setgid_parent(
    harness: BuildHarness,
) -> None:
    await harness.build(
        "FROM busybox\nRUN mkdir /s && chown 0:33 /s && chmod 2770 /s\nWORKDIR /s/a\n"
        "USER www\nWORKDIR b\nRUN stat -c '%a %u:%g' /s/a /s/a/b"
    )

    assert harness.output() == "2755 0:33\n2755 33:33\n"


async def test_copy_accepts_a_heredoc(harness: BuildHarness) -> None:
    await harness.build("FROM busybox\nENV A=b\nCOPY <<EOF /x\n$A\nEOF\nRUN cat /x")

    assert harness.output() == "b\n"


async def test_disk_usage_includes_cache_mounts(harness: BuildHarness) -> None:
    image = await harness.build("FROM busybox\nRUN --mount=type=cache,target=/c echo 1234 > /c/f")
    await remove(harness.env.images, image.id)

    report = await harness.engine.system.usages["build-cache"]((1, 51))

    records = {item.Type: item for item in report.items}
    assert (
        records["exec.cachemount"].Size, records["exec.cachemount"].Description,
    ) == (5, "cached mount /c")  # fmt: skip
    assert report.size == report.reclaimable >= 5


async def test_copy_from_stage_sees_the_merged_view_and_hard_links_files(
    harness: BuildHarness,
) -> None:
    """Replaced, deleted and recreated paths must not reappear from lower layers."""
    await harness.build(
        "FROM busybox AS one\n"
        "RUN mkdir /d /d/k && echo old > /d/f && echo old > /d/gone && echo old > /d/k/gone\n"
        "RUN rm -r /d/gone /d/k && echo new > /d/f && mkdir /d/k && echo new > /d/k/x\n"
        "FROM busybox\n"
        "COPY --from=one /d /d\n"
        "RUN find /d -type f | sort | xargs grep -H . && [ $(stat -c %h /d/f) -gt 1 ]"
    )

    assert harness.output() == "/d/f:new\n/d/k/x:new\n"


async def test_layer_stays_readable_while_an_export_deduplicates_it(
    harness: BuildHarness,
) -> None:
    """Deleting it during another build's COPY --from would give that build no files."""
    dockerfile = "FROM busybox\nRUN echo same >/twin && touch -d @1000000000 /twin # {}\n"
    first = await harness.build(dockerfile.format(1))
    async with (
        harness.build_result(dockerfile.format(2)) as built,
        view_layers(harness.env, built.images[0].layers) as view,
    ):
        second = await harness.build(dockerfile.format(2))

        assert first.chain_ids == second.chain_ids
        assert [(directory / "twin").read_text() for directory in (view.root, view.layers[0])] == [
            "same\n"
        ] * 2


async def test_images_that_share_a_new_linked_layer_export_concurrently(
    harness: BuildHarness,
) -> None:
    dockerfile = "FROM busybox\nRUN touch /{}\nCOPY --link <<E /shared\nby both\nE\n"
    async with (
        harness.build_result(dockerfile.format("a")) as a,
        harness.build_result(dockerfile.format("b")) as b,
    ):
        exporters = [Export(kind="moby")]

        responses = await asyncio.gather(
            *(
                export(harness.env, result, exporters, harness.client, harness.journal)
                for result in (a, b, a, b)
            )
        )

    assert len({response["containerimage.digest"] for response in responses}) == 2


async def test_run_on_scratch_leaves_dev_proc_and_sys(harness: BuildHarness) -> None:
    """BuildKit's results have them, and a root file system needs them to boot."""
    dockerfile = 'FROM scratch\nCOPY --from=busybox /bin/busybox /true\nRUN ["/true"]\n'

    async with harness.build_result(dockerfile) as built:
        assert harness.files(built.images[0].layers) == ["dev", "proc", "sys"]
