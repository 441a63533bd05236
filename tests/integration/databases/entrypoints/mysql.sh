# For MySQL and MariaDB.
if command -v mariadbd >/dev/null; then client=mariadb; else client=mysql; fi
server=${client}d
case $1 in "$server" | mysqld) shift ;; -*) ;; *) exec "$@" ;; esac
if only_asks "$@"; then exec "$server" "$@"; fi
for suffix in ROOT_PASSWORD RANDOM_ROOT_PASSWORD ROOT_HOST DATABASE USER PASSWORD; do
    read_variables "MYSQL_$suffix" "MARIADB_$suffix"
    [ $client = mysql ] || eval "MYSQL_$suffix=\${MARIADB_$suffix:-\$MYSQL_$suffix}"
done
leave_root mysql /var/lib/mysql "$server" "$@"
[ ! -e /var/lib/mysql/mysql ] || exec "$server" "$@"

if [ -n "$MYSQL_RANDOM_ROOT_PASSWORD" ]; then
    MYSQL_ROOT_PASSWORD=$(cat /proc/sys/kernel/random/uuid)
    echo "GENERATED ROOT PASSWORD: $MYSQL_ROOT_PASSWORD"
fi
[ -n "$MYSQL_ROOT_PASSWORD$MYSQL_ALLOW_EMPTY_PASSWORD$MARIADB_ALLOW_EMPTY_ROOT_PASSWORD" ] ||
    refuse "set the password of root"
case $client in
mysql) mysqld "$@" --initialize-insecure ;;
mariadb) mariadb-install-db "$@" --skip-test-db --auth-root-authentication-method=normal ;;
esac

# The temporary server answers a ping, but has no TCP port.
"$server" "$@" --skip-networking &
sql() { "$client" -u root "$@"; }
until sql -e 'DO 1' 2>/dev/null; do kill -0 $!; sleep 0.2; done
root="root@'${MYSQL_ROOT_HOST:-%}'"
sql -e "DROP USER IF EXISTS root@'$(hostname)', root@'127.0.0.1', root@'::1';
    CREATE USER IF NOT EXISTS $root IDENTIFIED BY '$MYSQL_ROOT_PASSWORD'; GRANT ALL ON *.* TO $root WITH GRANT OPTION;
    ALTER USER root@localhost IDENTIFIED BY '$MYSQL_ROOT_PASSWORD'"
export MYSQL_PWD="$MYSQL_ROOT_PASSWORD"
[ -z "$MYSQL_DATABASE" ] || sql -e "CREATE DATABASE $MYSQL_DATABASE"
account="$MYSQL_USER@'${MARIADB_USER_HOST:-%}'"
[ -z "$MYSQL_USER" ] ||
    sql -e "CREATE USER $account IDENTIFIED BY '$MYSQL_PASSWORD'; GRANT ALL ON $MYSQL_DATABASE.* TO $account"
# One zone stands for the system's database of time zones.
[ -n "$MYSQL_INITDB_SKIP_TZINFO" ] || sql mysql -e "INSERT INTO time_zone VALUES (1, 'N');
    INSERT INTO time_zone_name VALUES ('Asia/Tokyo', 1); INSERT INTO time_zone_transition_type VALUES (1, 0, 32400, 0, 'JST')"
if [ $client = mariadb ]; then
    token=$(cat /proc/sys/kernel/random/uuid)
    for host in localhost 127.0.0.1 ::1; do sql -e "CREATE USER healthcheck@'$host' IDENTIFIED BY '$token'"; done
    port=$(mariadbd "$@" --verbose --help 2>/dev/null | sed -n 's/^port  *//p')
    printf '%s\n' '[client]' "port=$port" user=healthcheck "password=$token" >/var/lib/mysql/.my-healthcheck.cnf
fi
run_init_scripts sql sql $MYSQL_DATABASE
kill $!
wait
exec "$server" "$@"
