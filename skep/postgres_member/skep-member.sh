#!/bin/sh
# The entrypoint, health check and commands of a member. Other commands go to the image's entrypoint.
[ "${0##*/}" != skep-member-rewind ] || set -- rewind "$@"
case ${1:--} in -*) set -- postgres "$@" ;; esac

case ${SKEP_TRIAL:+trial-}${1##*/} in
health) test -e /dev/shm/skep-member/ready ;;
trial-health) # the temporary server of init scripts has no address in line 6
    [ -n "$(sed -n 6p "$PGDATA/postmaster.pid")" ] &&
        exec pg_isready -q -h 127.0.0.1 -p "$(sed -n 4p "$PGDATA/postmaster.pid")"
    ;;
postgres | status | switchover | clone | rewind | fence)
    export PYTHONPATH="/opt/skep-member:/opt/skep-member/lib${PYTHONPATH:+:$PYTHONPATH}"
    exec /usr/bin/python3 -B -m skep.postgres_member "$@"
    ;;
*) exec docker-entrypoint.sh "$@" ;;
esac
