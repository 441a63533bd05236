case $1 in postgres) shift ;; -*) ;; *) exec "$@" ;; esac
if only_asks "$@"; then exec postgres "$@"; fi
read_variables POSTGRES_PASSWORD POSTGRES_USER POSTGRES_DB POSTGRES_INITDB_ARGS
leave_root postgres "$PGDATA $POSTGRES_INITDB_WALDIR" postgres "$@"
mkdir -p "$PGDATA"
chmod 700 "$PGDATA" || true
[ ! -s "$PGDATA/PG_VERSION" ] || exec postgres "$@"

# From version 18, the folder has the version in its name. The image refuses to begin a new
# database there beside another version's data, or beside a volume at the former path.
if [ "$PGDATA" = "/var/lib/postgresql/$PG_MAJOR/docker" ]; then
    for folder in /var/lib/postgresql /var/lib/postgresql/data /var/lib/postgresql/*/docker; do
        [ ! -s "$folder/PG_VERSION" ] || refuse "there appears to be PostgreSQL data in $folder"
    done
    ! cut -d' ' -f5 /proc/self/mountinfo | grep -qx /var/lib/postgresql/data ||
        refuse "the volume at /var/lib/postgresql/data would be unused: mount /var/lib/postgresql"
fi

[ -n "$POSTGRES_PASSWORD" ] || [ "$POSTGRES_HOST_AUTH_METHOD" = trust ] || refuse "set POSTGRES_PASSWORD"
export POSTGRES_USER="${POSTGRES_USER:-postgres}" PGPASSWORD="${PGPASSWORD:-$POSTGRES_PASSWORD}"
export POSTGRES_DB="${POSTGRES_DB:-$POSTGRES_USER}"
wal=${POSTGRES_INITDB_WALDIR:+-X $POSTGRES_INITDB_WALDIR}
printf '%s\n' "$POSTGRES_PASSWORD" |
    eval "initdb -N -U \"\$POSTGRES_USER\" --pwfile=/dev/stdin $wal $POSTGRES_INITDB_ARGS"
method=${POSTGRES_HOST_AUTH_METHOD:-$(postgres -C password_encryption "$@")}
echo "host all all all $method" >>"$PGDATA/pg_hba.conf"

# The temporary server passes `pg_isready`, but has no TCP port.
postgres "$@" -h '' -p "${PGPORT:-5432}" &
sql() { PGHOST='' psql -v ON_ERROR_STOP=1 -U "$POSTGRES_USER" -d "$@"; }
until PGHOST='' pg_isready -q -U "$POSTGRES_USER" -d postgres; do kill -0 $!; sleep 0.1; done
[ "$POSTGRES_DB" = postgres ] || sql postgres -c "CREATE DATABASE \"$POSTGRES_DB\""
run_init_scripts sql sql "$POSTGRES_DB"
pg_ctl stop
wait
unset PGPASSWORD
exec postgres "$@"
