"""The log option `tag`."""

from __future__ import annotations

import pytest

from engine.logs.core.log_tag import InvalidTag, TagContext, check_tag, expand_tag

CONTEXT = TagContext(
    container_id="c" * 64,
    name="web.1.abc",
    entrypoint="sleep",
    args=["600"],
    image_id="sha256:" + "d" * 64,
    image_name="busybox:1",
    created_ns=1_700_000_000_120_000_000,
    env=["A=1"],
    labels={"site": "north"},
    hostname="box",
)


@pytest.mark.parametrize(
    ("template", "expected"),
    [
        ("plain", "plain"),
        ("{{.Name}}/{{ .ID }}/{{.ImageID}}", f"web.1.abc/{'c' * 12}/{'d' * 12}"),
        ("{{.ContainerName}} {{.ImageName}} {{.DaemonName}}", "/web.1.abc busybox:1 docker"),
        ("{{.Hostname}} {{.Command}} {{.ContainerEnv}}", "box sleep 600 [A=1]"),
        ('{{.ContainerLabels.site}} {{index .ContainerLabels "site" | upper}}', "north NORTH"),
        ('{{or .ContainerLabels.none "default"}}', "default"),
        ("{{upper .ContainerLabels.site}}", "NORTH"),
        ('{{index (split .Name ".") 1}} {{slice .FullID 0 4}}', "1 cccc"),
        ("{{.ContainerCreated}}", "2023-11-14 22:13:20.12 +0000 UTC"),
        (
            '{{.ContainerCreated.Format "2006-01-02T15:04:05.000Z07:00"}}',
            "2023-11-14T22:13:20.120Z",
        ),
        ("{{with .ExtraAttributes nil}}{{.site}}{{else}}none{{end}}", "none"),
    ],
)
def test_tag_template_is_expanded(template: str, expected: str) -> None:
    check_tag(template)

    assert expand_tag(template, CONTEXT) == expected


@pytest.mark.parametrize(
    "template", ["{{.Name", "{{.Nope}}", "{{printf 1}}", "{{}}", "{" * 20_000], ids=range(5)
)
def test_invalid_template_is_refused(template: str) -> None:
    with pytest.raises(
        InvalidTag, match="failed to initialize logging driver: template: log-tag:1"
    ):
        check_tag(template)


@pytest.mark.parametrize(
    "template", ["{{pad .Name 5000 0}}", "{{/*" + " " * 70_000 + "*/}}"], ids=range(2)
)
def test_long_tag_is_refused(template: str) -> None:
    with pytest.raises(InvalidTag, match="the limit is"):
        expand_tag(template, CONTEXT)
