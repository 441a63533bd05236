services:
  root:
    image: app:${TAG}
    labels: {a: root}
  app:
    extends: {service: root}
    command: serve
    env_file: common.env
    environment: {ROLE: none, SHARED: "1"}
    volumes: ["./html:/html"]
