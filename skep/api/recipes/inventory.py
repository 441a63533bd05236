"""The shell functions with which a dump records an inventory, and a load compares its server.

An inventory is the end of its dump, as comments, so every tool and release carries it along. It has
a line `NAME<tab>VALUE` for each item, such as `rows of shop.orders<tab>12`. The loaded server must
have each recorded item, and may have more. A name is shown to users, so it holds no secret.

    recorded value   the loaded value must be
    none             anything
    >=1.2            that version or a later one
    #TEXT            the same; messages do not show it
    TEXT             the same, or `*` if the server cannot tell

A line that begins with `+` is not compared: it carries something else from the dump to the load.

In a dump:
    announce_inventory      prints a first line, by which a load notices a truncated dump
    write_inventory LINES   prints the inventory, after all else
In a load, whose standard input is a file:
    $recorded               the dump's inventory; empty in a dump without one
    $dump_bytes             the size of the dump without its inventory
    take_inventory          runs the recipe's `inventory`; call it while the server runs
    differ TEXT, warn TEXT  add a difference, or a warning; call them outside of subshells
    give_up TEXT            as `differ`, but ends the load at once if it must fail
The comparison follows the recipe's script, which therefore must not `exit 0`.
"""

from __future__ import annotations

from typing import Final

from skep.api.recipes.recipe import WARNING_PREFIX

COMPARED: Final = "skep: compared: "
NOT_COMPARED: Final = "skep: not compared: "
DIFFERENCE: Final = "skep: difference: "
"""These begin the last lines of a load's output."""
PERMITS_DIFFERENCES: Final = "skep_permits_differences"
"""With this variable, a load reports its differences, but succeeds."""

_HEADER: Final = "skep: this dump ends with an inventory"

# A carriage return would end a comment of SQL.
DUMP_FUNCTIONS: Final = rf"""announce_inventory() {{ echo "$comment {_HEADER}"; }}
write_inventory() {{
    set -- "$(printf '%s\n' "$1" | tr '\r' ' ' | LC_ALL=C sed "s/^/$comment /")"
    printf '\n%s\n%s skep: inventory of %d bytes\n' "$1" "$comment" $(printf '%s\n' "$1" | wc -c)
}}"""

BEFORE_LOAD: Final = rf"""recorded= loaded= differences= warnings=
differ() {{ differences=$(printf '%s\n' ${{differences:+"$differences"}} "$1"); }}
warn() {{ warnings=$(printf '%s\n' ${{warnings:+"$warnings"}} "{WARNING_PREFIX}$1"); }}
give_up() {{
    [ -n "${PERMITS_DIFFERENCES}" ] || {{ printf '%s\n' "{DIFFERENCE}$1" >&2; exit 1; }}
    differ "$1"
}}
take_inventory() {{ [ -n "$recorded" ] || return 0; loaded=$(set -e; list_inventory </dev/null); }}
read_end() {{ tail -c "$1" /proc/self/fd/0 | tr -d '\0'; }}
dump_bytes=$(stat -Lc %s /proc/self/fd/0)
size=$(read_end 64 | LC_ALL=C sed -n '$s/^'"$comment"' skep: inventory of \([0-9]*\) bytes$/\1/p')
if [ -n "$size" ]; then
    size=$((size + $(read_end 64 | tail -n 1 | wc -c)))
    recorded=$(read_end $size | LC_ALL=C sed "\$d; s/^$comment //")
    dump_bytes=$((dump_bytes - size - 1))
elif head -c 64 /proc/self/fd/0 | grep -q '{_HEADER}'; then
    give_up 'the dump is truncated'
fi"""

_COMPARE: Final = r"""
function is_older(found, wanted,  a, b, n, i) {
    split(found, a, "."); n = split(wanted, b, ".")
    for (i = 1; i <= n; i++) if (a[i] + 0 != b[i] + 0) return a[i] + 0 < b[i] + 0
    return 0
}
function report(text) { if (!reported[$1]++) print $1 ": " text }
$0 == "-" { is_recorded = 1; next }
!is_recorded { lines[$0]; values[$1] = $2; next }
$0 == "" || /^[+]/ || $0 in lines { next }
!($1 in values) { report("missing"); next }
$2 == "" || values[$1] == "*" { next }
$2 ~ /^#/ { report("changed"); next }
$2 !~ /^>=/ { report(values[$1] ", but the dump has " $2); next }
is_older(values[$1], substr($2, 3)) { report(values[$1] ", but the dump has " substr($2, 3)) }
"""

# The managers keep only the last lines, so these follow the server's own output.
AFTER_LOAD: Final = rf"""verdict='{NOT_COMPARED}the dump has no inventory'
if [ -n "$recorded" ] && command -v awk >/dev/null; then
    found=$(printf '%s\n' "$loaded" - "$recorded" | tr '\r' ' ' | LC_ALL=C awk -F '\t' '{_COMPARE}')
    [ -z "$found" ] || differ "$found"
    count=$(printf '%s\n' "$recorded" | LC_ALL=C awk -F '\t' '/^[^+]/ && !seen[$1]++' | wc -l)
    verdict="{COMPARED}all $count items of the dump's inventory match"
elif [ -n "$recorded" ]; then
    verdict='{NOT_COMPARED}the image lacks awk'
fi
[ -z "$warnings" ] || printf '%s\n' "$warnings" | head -n 4 >&2
[ -n "$differences" ] || {{ echo "$verdict" >&2; exit 0; }}
printf '%s\n' "$differences" | LC_ALL=C sed -n '1,5s/^/{DIFFERENCE}/p' >&2
count=$(printf '%s\n' "$differences" | wc -l)
[ $count -le 5 ] || echo "{DIFFERENCE}and $((count - 5)) more" >&2
[ -n "${PERMITS_DIFFERENCES}" ]"""
