services:
  app:
    image: app:${TAG}
    read_only: ${YES}
    environment:
      BARE: $TAG/x
      ESCAPED: $$TAG $${TAG} $$$TAG
      DEFAULTS: ${UNSET:-a} ${EMPTY:-b} ${UNSET-c} ${EMPTY-d} ${TAG:-e} ${UNSET:-}
      REQUIRED: ${TAG:?needed} ${EMPTY?needed}
      UNSET: a${UNSET}b
      URL: ${UNSET:-http://a-b:80/?c}
      LITERAL_DEFAULT: ${UNSET:-a$$b $TAG}
      WITHOUT_BRACES: $TAG-suffix
      JSON: '{"a": {"b": "${TAG}"}}'
      FROM_SHELL: ""
      NUMBER: ${UNSET:-1.10}
      $TAG: keys are not expanded
    ports: ["${COUNT}000:80", {target: "${COUNT}", published: "${COUNT}"}]
    secrets: [{source: token, mode: "${UNSET:-0440}"}]
    ulimits: {nproc: "${COUNT}"}
    deploy:
      replicas: ${COUNT}
      update_config: {max_failure_ratio: "0.${COUNT}"}
      resources: {limits: {cpus: "${UNSET}", memory: "${COUNT}0M"}}
secrets:
  token: {external: "${YES}", name: outside}
