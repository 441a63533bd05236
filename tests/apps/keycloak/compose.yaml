name: keycloak
services:
  web:
    image: keycloak/keycloak:${VERSION}
    command: [start, --optimized]
    environment:
      KC_DB_URL: jdbc:postgresql://db/keycloak
      KC_HOSTNAME: https://${DOMAIN}
      KC_HTTP_ENABLED: "true"
      KC_PROXY_HEADERS: xforwarded
      # By itself, the cluster takes the task's other interface, which no other node can reach.
      JDK_JAVA_OPTIONS: -Djgroups.bind.address=match-interface:eth0
      KC_BOOTSTRAP_ADMIN_CLIENT_ID: admin
    secrets: [db_user, db_password, admin_secret]
    healthcheck:
      # An unhealthy task is replaced, and /health/ready fails while two minor versions run.
      test: curl -fsS http://localhost:9000/health/live
      start_period: 5m
      interval: 10s
    depends_on:
      db: {condition: service_healthy}
    x-skep:
      http: {port: 8080}
      rollout: {strategy: canary, steps: ["25:pause", 100], bake: 5s}
      secrets:
        env:
          KC_DB_USERNAME: db_user
          KC_DB_PASSWORD: db_password
          KC_BOOTSTRAP_ADMIN_CLIENT_SECRET: admin_secret
  db:
    image: postgres:17
    environment: {POSTGRES_USER: keycloak, POSTGRES_PASSWORD_FILE: /run/secrets/db_password}
    secrets: [db_password]
    volumes: ["rows:/var/lib/postgresql/data"]
volumes:
  rows:
secrets:
  db_user: {file: secrets/db_user}
  db_password: {file: secrets/db_password}
  admin_secret: {file: secrets/admin_secret}
