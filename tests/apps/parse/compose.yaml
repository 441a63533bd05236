name: parse
services:
  web:
    image: parseplatform/parse-server:${VERSION}
    restart: always
    environment:
      PARSE_SERVER_APPLICATION_ID: notes
      PARSE_PUBLIC_SERVER_URL: https://${DOMAIN}/parse
      PARSE_SERVER_ALLOW_CLIENT_CLASS_CREATION: "true"
      PARSE_SERVER_LOGS_FOLDER: "null"
      PARSE_SERVER_START_LIVE_QUERY_SERVER: "true"
      PARSE_SERVER_LIVE_QUERY: '{"classNames": ["Note"], "redisURL": "redis://redis"}'
      PARSE_SERVER_LIVE_QUERY_SERVER_OPTIONS: '{"redisURL": "redis://redis"}'
    secrets: [database_url, master_key]
    depends_on: [db, redis]
    deploy: {replicas: 2}
    x-skep:
      http: {port: 1337}
      rollout: {strategy: canary, steps: ["25:pause", 100], bake: 5s}
      secrets: {env: {PARSE_SERVER_DATABASE_URI: database_url, PARSE_SERVER_MASTER_KEY: master_key}}
  db:
    image: mongo:8
    environment:
      MONGO_INITDB_ROOT_USERNAME: root
      MONGO_INITDB_ROOT_PASSWORD_FILE: /run/secrets/db_password
    secrets: [db_password]
    volumes: ["rows:/data/db"]
  redis:
    image: redis:8
volumes:
  rows:
secrets:
  db_password: {file: secrets/db_password}
  database_url: {file: secrets/database_url}
  master_key: {file: secrets/master_key}
