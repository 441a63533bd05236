services:
  app:
    command: []
    init: false
    read_only: false
    user: ""
    stop_grace_period: 0s
    dns: [192.0.2.1]
    env_file: override.env
    environment: {A: ""}
    healthcheck: {test: [CMD, two]}
    logging: {options: {max-size: 1m}}
    networks:
      a: {aliases: [two], driver_opts: {y: "2"}}
      b:
      c: {aliases: []}
      e: {}
      d: {aliases: [two]}
    ports: ["80:8080"]
    deploy:
      update_config: {delay: 0s}
      placement: {max_replicas_per_node: 0}
networks: {a: {attachable: true}}
volumes:
  data: {labels: {c: d}}
configs:
  a: {file: 2.yml}
