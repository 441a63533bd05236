# PostgreSQL that fails over, written by hand: `x-skep: {database: postgres, failover: true}`
# expands to a service like this. It needs three nodes. In this folder, run:
#   openssl rand -hex 16 >db-password.txt && skep deploy
name: ledger
services:
  db:
    build:
      context: ../../skep/postgres_member
      args: {BASE: "postgres:17"}
    entrypoint: [skep-member]
    command: [postgres, -c, max_connections=120]
    environment:
      POSTGRES_PASSWORD_FILE: /run/secrets/db_password
      SKEP_MEMBER_SERVICE: "{{.Service.Name}}"
      SKEP_MEMBER_SLOT: "{{.Task.Slot}}"
      SKEP_MEMBER_SECRET_FILE: /run/secrets/db_replication
    secrets: [db_password, db_replication]
    volumes:
      - pgdata:/var/lib/postgresql/data
      - db-state:/var/lib/skep-member
    healthcheck:
      test: [CMD, skep-member, health]
      interval: 10s
      timeout: 30s
      # A member may wait for the others, or clone a large database.
      start_period: 24h
      start_interval: 1s
    stop_grace_period: 1m
    deploy:
      replicas: 3
      placement: {max_replicas_per_node: 1}
      labels:
        skep.database: postgres
        skep.stateful: "true"
        skep.replication.primary: http://localhost:8009/primary
        skep.replication.synced: http://localhost:8009/synced
        skep.replication.lag: http://localhost:8009/lag
        skep.replication.switchover: skep-member switchover
volumes:
  pgdata:
    # Slot 1 has the name that a single server's volume has.
    name: 'ledger_pgdata{{if ne .Task.Slot "1"}}-{{.Task.Slot}}{{end}}'
  db-state:
    name: "ledger_db-state-{{.Task.Slot}}"
    labels: {skep.volume: member}
secrets:
  db_password: {file: db-password.txt}
  db_replication: {driver: generate}
