name: variables-${COUNT}
services:
  app:
    image: app:1
    env_file: .env
    environment:
      NESTED: ${UNSET:-${EMPTY:-${TAG}}}-x
      UNUSED: ${TAG:-${UNSET}}
      ALTERNATIVES: ${TAG:+a} ${EMPTY:+b} ${EMPTY+c} ${UNSET+d}
      IN_DEFAULT: ${UNSET:-a$$b $TAG}
      BRACES: '${UNSET:-{"a": 1}}'
      WITHOUT_BRACES: $TAG-suffix
      LONE: a$ ^b$ $1
      TWO: ${TAG:-a} and ${UNSET:-b}
      SHELL_WINS: ${TAG}
