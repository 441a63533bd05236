name: redmine
services:
  web:
    image: redmine:${VERSION}
    restart: always
    environment:
      REDMINE_DB_MYSQL: db
      REDMINE_DB_DATABASE_FILE: /run/secrets/db_name
      REDMINE_DB_PASSWORD_FILE: /run/secrets/db_password
      SECRET_KEY_BASE_FILE: /run/secrets/secret_key
    secrets: [db_name, db_password, secret_key]
    volumes: ["files:/usr/src/redmine/files"]
    healthcheck:
      # `skep init` asks for a check. Without one, a start of over 30 s gets traffic too early.
      test: [CMD, ruby, -ropen-uri, -e, 'URI.open("http://localhost:3000/robots.txt")']
      start_period: 5m
      interval: 10s
    x-skep:
      http: {port: 3000}
      rollout: {strategy: canary, steps: ["25:pause", 100], bake: 5s}
      backup: {trial-start: false}  # without `depends_on`, Skep cannot know that it needs `db`
  db:
    image: mariadb:10.11
    restart: always
    environment: {MARIADB_ROOT_PASSWORD_FILE: /run/secrets/db_password, MARIADB_DATABASE: redmine}
    secrets: [db_password]
    volumes: ["rows:/var/lib/mysql"]
volumes:
  rows:
  files:
    x-skep: {volume: shared}
secrets:
  db_name: {file: secrets/db_name}
  db_password: {file: secrets/db_password}
  secret_key: {file: secrets/secret_key}
