#!/bin/sh
# The entrypoint, health check and commands of a member. Other commands go to the image's entrypoint.
if [ "${0##*/}" = skep-member-rewind ]; then
    [ "$1" != --help ] || exit 0 # Patroni's check that it can rewind
    set -- rewind "$@"
fi
case ${1:--} in -*) set -- postgres "$@" ;; esac

case ${SKEP_TRIAL:+trial-}${1##*/} in
health) test -e /dev/shm/skep-member/ready ;;
trial-health) # the temporary server of init scripts has no address in line 6
    [ -n "$(sed -n 6p "$PGDATA/postmaster.pid")" ] &&
        exec pg_isready -q -h 127.0.0.1 -p "$(sed -n 4p "$PGDATA/postmaster.pid")"
    ;;
fence) # clients wait for this hook of Patroni, so it only asks the running program
    exec /usr/bin/python3 -ISB -c '
import socket, sys
connection = socket.create_connection(("127.0.0.1", 8009), 30)
connection.sendall(b"GET /fence HTTP/1.0\r\n\r\n")
sys.exit(not connection.makefile().readline().startswith("HTTP/1.0 200"))'
    ;;
postgres | status | switchover | clone | rewind)
    export PYTHONPATH="/opt/skep-member:/opt/skep-member/lib${PYTHONPATH:+:$PYTHONPATH}"
    exec /usr/bin/python3 -B -m skep.postgres_member "$@"
    ;;
*) exec docker-entrypoint.sh "$@" ;;
esac
