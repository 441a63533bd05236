name: miniflux
services:
  web:
    image: miniflux/miniflux:${VERSION}
    environment:
      DATABASE_URL_FILE: /run/secrets/database_url
      RUN_MIGRATIONS: "1"
      CREATE_ADMIN: "1"
      ADMIN_USERNAME: admin
      ADMIN_PASSWORD_FILE: /run/secrets/admin_password
      METRICS_PASSWORD_FILE: /run/secrets/metrics_password
      METRICS_USERNAME: prometheus
      BASE_URL: https://${DOMAIN}
    secrets: [database_url, admin_password, metrics_password]
    healthcheck: {test: [CMD, /usr/bin/miniflux, -healthcheck, auto]}
    depends_on:
      db: {condition: service_healthy}
    x-skep:
      http: {port: 8080}
      rollout: {strategy: canary, steps: ["25:pause", 100], bake: 5s}
  db:
    image: postgres:18
    environment:
      POSTGRES_USER: miniflux
      POSTGRES_PASSWORD_FILE: /run/secrets/db_password
      POSTGRES_DB: miniflux
    secrets: [db_password]
    volumes: ["rows:/var/lib/postgresql"]
    healthcheck: {test: [CMD, pg_isready, -U, miniflux], interval: 10s, start_period: 30s}
volumes:
  rows:
secrets:
  db_password: {file: secrets/db_password}
  database_url: {file: secrets/database_url}
  admin_password: {file: secrets/admin_password}
  metrics_password: {file: secrets/metrics_password}
