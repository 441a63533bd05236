"""`skep completion SHELL`: print a script that calls `skep __complete` on each Tab."""

from __future__ import annotations

import argparse
import sys

from skep.client.command import Command

_BASH = r"""# bash completion for skep
_skep() {
    local line=${COMP_LINE:0:COMP_POINT} words candidates
    # Not COMP_WORDS, in which an address is split at its colon.
    read -ra words <<<"$line"
    [[ $line == *[[:space:]] ]] && words+=("")
    words=("${words[@]/#\~\//$HOME/}")
    mapfile -t candidates < <("${words[0]}" __complete "${words[@]:1}" 2>/dev/null)
    COMPREPLY=()
    [[ ${#candidates[@]} -gt 0 ]] || return
    [[ ${candidates[${#candidates[@]} - 1]} == :0 ]] && compopt -o default 2>/dev/null
    [[ ${candidates[${#candidates[@]} - 1]} == :6 ]] && compopt -o nospace 2>/dev/null
    for line in "${candidates[@]:0:${#candidates[@]}-1}"; do
        COMPREPLY+=("$(printf %q "${line%%$'\t'*}")")
    done
}
complete -F _skep skep
"""
_ZSH = r"""#compdef skep
_skep() {
    local -a lines candidates suffix
    lines=("${(@f)$(${~words[1]} __complete "${(@Q)words[2,CURRENT]}" 2>/dev/null)}")
    compset -P '(--|skep.)*='
    if [[ $lines[-1] == :0 ]]; then
        _files
        return
    fi
    candidates=("${(@)${(@)lines[1,-2]//:/\\:}/$'\t'/:}")
    [[ $lines[-1] == :6 ]] && suffix=(-S '')
    _describe skep candidates "${suffix[@]}"
}
# From $fpath this file is the function's body; otherwise it is sourced.
if [[ $funcstack[1] == _skep ]]; then _skep "$@"; else compdef _skep skep; fi
"""
_FISH = r"""# fish completion for skep
function __skep_complete
    set -l words (commandline -opc)
    set -l current (commandline -ct)
    set -l lines (skep __complete $words[2..] "$current" 2>/dev/null)
    set -l flag (string match -r -- '^(?:--|skep\.)[^=]*=' "$current")
    if test "$lines[-1]" = :0
        __fish_complete_path "$current"
    else if set -q lines[2]
        printf '%s\n' "$flag"$lines[1..-2]
    end
end
complete -c skep -f -a '(__skep_complete)'
"""
_SCRIPTS = {"bash": _BASH, "zsh": _ZSH, "fish": _FISH}


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("shell", choices=_SCRIPTS, metavar="SHELL", help="bash, zsh or fish")


def _print_script(args: argparse.Namespace) -> None:
    sys.stdout.write(_SCRIPTS[args.shell])


COMPLETION = Command(
    description="Print a script that makes a shell complete commands, flags, contexts, labels, "
    "and the names of services, stacks, nodes, secrets and configs. The Debian package installs "
    "all three.",
    examples=(
        "skep completion bash > ~/.local/share/bash-completion/completions/skep",
        'skep completion zsh > "${fpath[1]}/_skep"',
        "skep completion fish > ~/.config/fish/completions/skep.fish",
    ),
    add_arguments=_add_arguments,
    run=_print_script,
)
