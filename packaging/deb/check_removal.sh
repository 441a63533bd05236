#!/bin/sh
# Refuse a run of apt that would remove Skep, and so stop all containers, to upgrade other packages.
# The input is version 2 of DPkg::Pre-Install-Pkgs in apt.conf(5): apt's settings, a blank line, and
# then a line `PACKAGE OLD_VERSION COMPARISON NEW_VERSION ACTION` for each step.

awk '
    /^CommandLine::AsString=/ && /%20skep(:[a-z0-9]+)?[-_]?(%20|$)/ { is_named = 1 }
    $1 == "skep" && $5 == "**REMOVE**" { is_removed = 1 }
    $2 != "-" && $3 == "<" { has_upgrade = 1 }
    END { exit is_removed && has_upgrade && !is_named }
' && exit

cat <<'END'
Skep has stopped apt before any change: this upgrade would remove the package skep, and so stop all
containers. Each release of the system needs its own package of Skep. Do one of these:
  - switch Skep's apt source to the new release too, run `apt update`, and try again;
  - name the package for the new release: `apt full-upgrade ./skep_VERSION~SYSTEM_ARCH.deb`;
  - if you no longer want Skep here, run `apt remove skep` first.
Details: /usr/share/doc/skep/docs/guides/update-the-system.md
END
exit 1
