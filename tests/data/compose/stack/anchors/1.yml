x-base: &base
  image: app:1
  environment: &environment {A: base, B: base}
  deploy: &deploy {replicas: 2}
x-logging: &logging
  image: other:1
  logging: {driver: local}
x-nested: &nested
  <<: *base
  user: nested
services:
  plain: *base
  first_wins:
    <<: [*logging, *base]
  own_wins:
    image: own:1
    <<: *nested
    environment:
      <<: *environment
      B: own
    x-note: ignored
  flow: {<<: *base, deploy: {<<: *deploy, labels: *environment}}
