"""The bodies of notifications."""

from __future__ import annotations

import pytest

from manager.rollouts.notifications.core.labels import Format
from manager.rollouts.notifications.core.queue import choose_format, render
from manager.state.objects.rollout import Notification, RolloutState
from manager.state.objects.service import Service
from skep.api.types.services import ServiceSpec


def test_reason_cannot_mention_or_link_in_slack() -> None:
    notification = Notification(
        time_ns=1, state=RolloutState.ABORTED, is_halted=False, step=1, steps=3, share=0,
        reason="<!channel> & <https://elsewhere|see>", stable=1, canary=2, stable_image="web:1",
        canary_image="web:2@sha256:abc",
    )  # fmt: skip

    body = render(Format.SLACK, Service(id="s", spec=ServiceSpec(Name="web")), notification, None)

    assert body["text"] == (
        "web: rollout of web:2 (revision 2) aborted at step 1/3: "
        "&lt;!channel&gt; &amp; &lt;https://elsewhere|see&gt;"
    )


@pytest.mark.parametrize(
    ("label", "address", "expected"),
    [
        ("", "https://Hooks.Slack.com/services/x", Format.SLACK),
        ("", "https://hooks.slack.com.example/x", Format.JSON),
        ("", "http://[broken/x", Format.JSON),
        ("Slack", "https://mattermost.example/hooks/x", Format.SLACK),
        ("json", "https://hooks.slack.com/triggers/x", Format.JSON),
    ],
)
def test_label_or_else_host_chooses_the_format(label: str, address: str, expected: Format) -> None:
    assert choose_format(label, address) is expected
