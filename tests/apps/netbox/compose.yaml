name: netbox
x-netbox: &netbox
  image: netboxcommunity/netbox:${VERSION}
  environment:
    ALLOWED_HOSTS: ${DOMAIN}
    SECURE_SSL_REDIRECT: "true"
    DB_HOST: db
    REDIS_HOST: redis
  secrets: [db_password, secret_key, api_token_pepper]
  volumes: ["media:/opt/netbox/netbox/media"]
services:
  web:
    <<: *netbox
    depends_on: [db, redis]
    healthcheck:
      test: curl -fsS http://localhost:8080/login/
      start_period: 30m
      interval: 15s
      timeout: 10s
    x-skep:
      http: {port: 8080}
      rollout: {strategy: canary, steps: ["25:pause", 100], bake: 5s}
  worker:
    <<: *netbox
    command: [netbox, rqworker]
    depends_on:
      web: {condition: service_healthy}
  db:
    image: postgres:18
    environment: {POSTGRES_USER: netbox, POSTGRES_PASSWORD_FILE: /run/secrets/db_password}
    secrets: [db_password]
    volumes: ["rows:/var/lib/postgresql"]
  redis:
    image: redis:8
    command: [redis-server, --appendonly, "yes"]
    volumes: ["queue:/data"]
volumes:
  rows:
  queue:
  media:
    x-skep: {volume: shared}
secrets:
  db_password: {file: secrets/db_password}
  secret_key: {file: secrets/secret_key}
  api_token_pepper: {file: secrets/api_token_pepper}
