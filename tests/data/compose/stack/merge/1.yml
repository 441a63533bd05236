version: "3.8"
services:
  app:
    image: app:1
    command: one
    entrypoint: [init]
    cap_add: [NET_ADMIN]
    dns: 192.0.2.1
    environment: {A: base, B: base, C: base}
    extra_hosts: [b:192.0.2.2]
    healthcheck: {test: check, interval: 5s, retries: 3}
    labels: {a: base, b: base}
    logging: {driver: json-file, options: {max-size: 1m}}
    networks: {front: {aliases: [a]}}
    ports: ["81:81", "80:80"]
    secrets: [b, a]
    ulimits: {nofile: {soft: 1, hard: 2}, nproc: 5}
    volumes: ["data:/z", "./a:/a"]
    deploy:
      replicas: 2
      placement: {constraints: [node.role == worker]}
      resources: {limits: {cpus: "1", memory: 64M}}
      update_config: {parallelism: 2, delay: 1s}
  other_driver:
    image: app:1
    logging: {driver: json-file, options: {max-size: 1m}}
    volumes: [/z, /a]
  only_base:
    image: app:1
    volumes: [/z, /a]
networks: {front: }
volumes: {data: }
secrets:
  a: {file: 1.yml}
  b: {file: 1.yml}
