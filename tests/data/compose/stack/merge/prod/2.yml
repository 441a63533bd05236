version: "3.8"
services:
  app:
    image: app:2
    command: [two]
    cap_add: [SYS_TIME]
    dns: [192.0.2.2]
    environment: [B=override, C, D=new]
    extra_hosts: {a: 192.0.2.1}
    healthcheck: {timeout: 1s, retries: 0}
    labels: [b=, c=new]
    logging: {options: {max-file: 2}}
    networks: [back]
    ports: ["79:79"]
    secrets: [{source: c, target: x}]
    ulimits: {nofile: 7}
    volumes: ["./b:/a:ro", "/m"]
    deploy:
      replicas: 0
      placement: {constraints: [node.labels.a == b]}
      resources: {limits: {memory: 128M}, reservations: {memory: 8M}}
      update_config: {parallelism: 0, order: start-first}
  other_driver:
    logging: {driver: local}
  only_override:
    image: app:2
networks: {back: }
secrets:
  b: {file: prod/2.yml}
  c: {file: 1.yml}
