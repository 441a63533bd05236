# A shop with a web server, a worker, a migration, PostgreSQL and Redis.
# Create the secrets' files as ../../README.md shows, and run `skep deploy` in this folder.
name: shop
x-shop: &shop
  build: .
  secrets: [database_url]
services:
  web:
    <<: *shop
    command: [shop, web]
    ports: ["8080:8000"]
    volumes: ["uploads:/uploads"]
    healthcheck: {test: "wget -q -O - http://127.0.0.1:8000/", interval: 2s}
    depends_on: &needs
      migrate: {condition: service_completed_successfully}
      redis: {condition: service_started}
    x-skep:
      http: {port: 8000}
      # For a trial without customers. In production, bake for minutes, and remove min-requests.
      rollout: {strategy: canary, steps: ["25:pause", 100], bake: 1s, min-requests: "off"}
      secrets: {change-mode: none} # the shop reads its secret for each query
  worker:
    <<: *shop
    command: [shop, worker, --requeue]
    volumes: ["uploads:/uploads"]
    depends_on: *needs
    x-skep:
      secrets: {change-mode: none}
  migrate:
    <<: *shop
    command: [shop, migrate]
    depends_on:
      db: {condition: service_healthy}
  db:
    image: postgres:17
    environment: {POSTGRES_PASSWORD_FILE: /run/secrets/db_password}
    secrets: [db_password]
    volumes:
      - pgdata:/var/lib/postgresql/data
      - ./users.sql:/docker-entrypoint-initdb.d/users.sql:ro
    x-skep: {database: postgres} # brings a health check, and dumps for backups
  redis:
    image: redis:8
    command: [redis-server, --save, "", --protected-mode, "no"]
    tmpfs: /data # the worker refills a lost queue, so Redis can start on any node
volumes:
  uploads:
    x-skep: {volume: shared} # two releases may write to it at once
  pgdata:
secrets:
  db_password: {file: db-password.txt}
  database_url: {file: database-url.txt}
