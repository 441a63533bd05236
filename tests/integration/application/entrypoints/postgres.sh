case $1 in postgres) shift ;; -*) ;; *) exec "$@" ;; esac
read_variables POSTGRES_PASSWORD POSTGRES_USER POSTGRES_DB POSTGRES_INITDB_ARGS
leave_root postgres "$PGDATA $POSTGRES_INITDB_WALDIR" postgres "$@"
[ ! -e "$PGDATA/PG_VERSION" ] || exec postgres "$@"

[ -n "$POSTGRES_PASSWORD" ] || [ "$POSTGRES_HOST_AUTH_METHOD" = trust ] || refuse "set POSTGRES_PASSWORD"
export PGUSER="${POSTGRES_USER:-postgres}" PGPASSWORD="$POSTGRES_PASSWORD"
database=${POSTGRES_DB:-$PGUSER}
wal=${POSTGRES_INITDB_WALDIR:+-X $POSTGRES_INITDB_WALDIR}
echo "$PGPASSWORD" | eval "initdb -N -U $PGUSER --pwfile=/dev/stdin $wal $POSTGRES_INITDB_ARGS"
method=${POSTGRES_HOST_AUTH_METHOD:-$(postgres -C password_encryption "$@")}
echo "host all all all $method" >>"$PGDATA/pg_hba.conf"

# The temporary server passes `pg_isready`, but has no TCP port.
postgres "$@" -h '' &
until pg_isready -q; do kill -0 $!; sleep 0.1; done
[ "$database" = postgres ] || psql -c "CREATE DATABASE \"$database\"" postgres
for script in /docker-entrypoint-initdb.d/*; do
    case $script in
    *.sh) . "$script" ;;
    *.sql) psql -v ON_ERROR_STOP=1 -f "$script" "$database" ;;
    esac
done
pg_ctl stop
wait
exec postgres "$@"
