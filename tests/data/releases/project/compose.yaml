version: "3.8"
x-common: &common
  image: busybox
  stop_signal: SIGKILL
services:
  web:
    <<: *common
    command: [sh, -c, 'test "$$RELEASE" != bad && exec sleep 1d']
    env_file: app.env
    environment:
      RELEASE: ${RELEASE:?}
      REGION: ${REGION:-north}
      PRICE: $$5
    secrets:
      - api_key
      - {source: token, target: token, mode: 0400}
    configs:
      - {source: settings, target: /settings.conf}
    volumes:
      - data:/data
      - ./public:/public:ro
    healthcheck: {test: [CMD, "true"], interval: 1s}
    deploy:
      update_config: {monitor: 1s}
      rollback_config: {monitor: 1s}
      restart_policy: {condition: any, delay: 100ms}
  # It has no restart policy, and exits with 0 at SIGUSR1.
  worker:
    <<: *common
    command: [sh, -c, 'trap "exit 0" USR1; sleep 1d & wait']
    deploy:
      update_config: {monitor: 1s}
volumes:
  data:
secrets:
  api_key: {file: api-key.txt}
  token: {external: true, name: "${STACK}-token"}
configs:
  settings: {file: settings.conf}
