case $1 in mongod) shift ;; -*) ;; *) exec "$@" ;; esac
if only_asks "$@"; then exec mongod "$@"; fi
read_variables MONGO_INITDB_ROOT_USERNAME MONGO_INITDB_ROOT_PASSWORD
leave_root mongodb "/data/db /data/configdb" mongod "$@"

if [ ! -e /data/db/WiredTiger ] && [ -n "$MONGO_INITDB_ROOT_USERNAME$(ls /docker-entrypoint-initdb.d)" ]; then
    # The temporary server listens on loopback, and asks for no password.
    mongod $(printf '%s\n' "$@" | grep -vxE -e '--auth|--bind_ip_all') --fork --logpath /tmp/init.log
    [ -z "$MONGO_INITDB_ROOT_USERNAME" ] || mongosh --quiet admin --eval 'db.createUser({
        user: process.env.MONGO_INITDB_ROOT_USERNAME, pwd: process.env.MONGO_INITDB_ROOT_PASSWORD, roles: ["root"]})'
    evaluate() { mongosh --quiet "${MONGO_INITDB_DATABASE:-test}" --eval "$(cat)"; }
    run_init_scripts js evaluate
    mongod --shutdown # it may return before the port is free
    while busybox netstat -ltn | grep -qF 127.0.0.1:; do sleep 0.1; done
fi
[ -z "$MONGO_INITDB_ROOT_USERNAME" ] || case " $* " in *" --auth "*) ;; *) set -- "$@" --auth ;; esac
case " $* " in *" --bind_ip"*) ;; *) set -- "$@" --bind_ip_all ;; esac
exec mongod "$@"
