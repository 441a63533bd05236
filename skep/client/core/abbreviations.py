"""Keep the abbreviations of released flags that later flags have made ambiguous."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

_FLAGS_BY_COMMAND: Final[Mapping[str, Mapping[str, str]]] = {
    "cluster restore": {"--a": "--advertise-addr"},
    "daemon": {"--g": "--group"},
    "node recover": {"--r": "--repository", "--re": "--repository"},
    "rollout abort": {"--s": "--step", "--st": "--step"},
    "rollout complete": {"--s": "--step", "--st": "--step"},
    "rollout pause": {"--s": "--step", "--st": "--step"},
    "rollout promote": {"--s": "--step", "--st": "--step"},
    "rollout promote-full": {"--s": "--step", "--st": "--step"},
    "rollout resume": {"--s": "--step", "--st": "--step"},
    "rollout retry": {"--s": "--step", "--st": "--step"},
    "service logs": {"--tai": "--tail"},
    "stack config": {"--e": "--env-file", "--en": "--env-file"},
    "stack deploy": {
        "--f": "--format",
        "--m": "--message",
        "--e": "--env-file",
        "--en": "--env-file",
        "--com": "--compose-file",
        "--r": "--resolve-image",
        "--re": "--resolve-image",
        "--res": "--resolve-image",
        "--u": "--until-paused",
        "--un": "--until-paused",
        "--unt": "--until-paused",
        "--unti": "--until-paused",
        "--until": "--until-paused",
        "--until-": "--until-paused",
        "--q": "--quiet",
        "--qu": "--quiet",
    },
    "stack logs": {"--ta": "--tail", "--tai": "--tail"},
    "stack plan": {
        "--e": "--env-file",
        "--en": "--env-file",
        "--com": "--compose-file",
        "--r": "--resolve-image",
        "--re": "--resolve-image",
        "--res": "--resolve-image",
        "--d": "--detailed-exitcode",
        "--de": "--detailed-exitcode",
        "--f": "--format",
        "--q": "--quiet",
        "--qu": "--quiet",
    },
    "stack status": {
        "--u": "--until-paused",
        "--un": "--until-paused",
        "--unt": "--until-paused",
        "--unti": "--until-paused",
        "--until": "--until-paused",
        "--until-": "--until-paused",
    },
    "status": {"--s": "--strict", "--st": "--strict"},
    "volume restore": {"--n": "--node", "--no": "--node"},
}


def expand_abbreviations(command: str, words: Sequence[str]) -> list[str]:
    """Return a command's arguments with these flags in full. Words after `--` stay as they are."""
    flags = _FLAGS_BY_COMMAND.get(command, {})
    end = words.index("--") if "--" in words else len(words)
    parts = (word.partition("=") for word in words[:end])
    return [
        *(flags.get(name, name) + equals + value for name, equals, value in parts),
        *words[end:],
    ]
