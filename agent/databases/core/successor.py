"""Release the data of a PostgreSQL group's member to the single server that succeeds it.

A killed member leaves a standby's signal and its peers' replication slots. The server's own start
removes them, so no crash can come between the release and the server.
"""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from skep.api.types.containers import ContainerConfig, ContainerCreateRequest

# The counterpart is skep/postgres_member/data_directory.py. The member's mark is removed last, so
# an interrupted release is repeated, and a standby that the user sets up later is left alone.
_RELEASE: Final = r"""set -e
if [ -e "$PGDATA/skep-member.signal" ]; then (
    cd "$PGDATA"
    control=$(LC_ALL=C pg_controldata .)
    if [ ! -e PG_VERSION ] || grep -qs '^BACKUP METHOD: pg_rewind' backup_label ||
        ! echo "$control" | grep -Eq '^(Backup start location: *0/0+|End-of-backup.* yes)$'
    then
        echo "$PGDATA is not a whole database: restore it with 'skep volume restore'" >&2
        exit 1
    fi
    rm -rf standby.signal pg_replslot/skep_member_[123]
    sync . pg_replslot
    rm skep-member.signal
) fi
exec "$@"
"""


def add_release(request: ContainerCreateRequest, config: ContainerConfig) -> ContainerCreateRequest:
    """Put the release before a successor's entrypoint, if the container has PostgreSQL's PGDATA.

    config:  the request, merged with its image's configuration.
    """
    if not any(entry.startswith("PGDATA=") for entry in config.Env or ()):
        return request
    entrypoint = ["sh", "-c", _RELEASE, "sh", *(config.Entrypoint or ())]
    return replace(request, Entrypoint=entrypoint, Cmd=config.Cmd)
