"""Follow a printed remedy word for word: run each of its commands where it says."""

from __future__ import annotations

import json
import re

from tests.integration.cluster.host import Host
from tests.manual import shell
from tests.support.waiting import wait_until

_COMMAND = re.compile(r"`([^`]+)`")


def wait_for_advice(host: Host, command: str, text: str) -> str:
    """Return the first problem of `skep status` or `skep doctor` that has this text."""
    problems = []

    def has_text():
        output = host.skep(command, "--format", "json", check=False)
        found = json.loads(output or "{}").get("Problems", [])
        problems[:] = [p if command == "doctor" else p["Message"] for p in found]
        return any(text in problem for problem in problems)

    try:
        wait_until(has_text, f"{text!r} in `skep {command}` on {host.hostname}", 90)
    except AssertionError as error:
        raise AssertionError(f"{error}: {problems}") from None
    return next(problem for problem in problems if text in problem)


def follow(advice: str, here: Host, manager: Host | None = None, **placeholders: str) -> None:
    """Run the commands of a remedy that was printed on `here`. Each must succeed."""
    for sentence in advice.split(". "):
        host = manager if re.match("On (a|another) manager", sentence) else here
        for command in _COMMAND.findall(sentence):
            if f"the command that `{command}` prints on a manager" in sentence:
                command = re.search("docker swarm join .*", shell.run(manager, command))[0]  # noqa: PLW2901
            elif place := re.search(rf"`{re.escape(command)}` on (host\d+)", sentence):
                assert place[1] == here.hostname
            if command != "skep status":
                shell.run(host, _fill_in(command, placeholders), timeout_s=200)


def follow_advice_on_homes(manager: Host, node: Host) -> None:
    """Make a node that has joined anew the home of its volumes, as `skep status` advises."""
    advice = wait_for_advice(manager, "status", "if NODE has the data")
    command = re.search(r"`([^`]+)` if NODE has the data", advice)[1]
    shell.run(manager, _fill_in(command, {"NODE": node.hostname}))


def _fill_in(command: str, placeholders: dict[str, str]) -> str:
    return re.sub(r"\b[A-Z]{3,}\b", lambda match: placeholders.get(match[0], match[0]), command)
