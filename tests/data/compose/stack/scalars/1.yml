services:
  app:
    image: app:1
    restart: no
    command: |
      run --flag # a comment
      "two
      lines"
    environment:
      TIME: 22:22
      NO: no
      ON: on
      OCTAL: 0440
      NOT_OCTAL: 0899
      NEW_OCTAL: 0o17
      HEX: 0x1F
      BINARY: -0b101
      GROUPED: 1_000
      PLUS: +1
      ZERO: 00
      EXPONENT: 1e3
      VERSION: 1.10
      WHOLE: 2.0
      THREE_PARTS: 1.2.3
      SMALL: 0.00001
      NOT_SO_SMALL: 0.0001
      LARGE: 1234567.5
      MILLION: 1e6
      NEARLY: 999999.0
      VERY_LARGE: 1e21
      UNSIGNED: 18446744073709551615
      TOO_LONG: 123456789012345678901234567890
      HASH: 1234e567
      NEGATIVE_ZERO: -0.0
      DOT: .5
      DATE: 2024-01-02
      SHORT_DATE: 2024-1-2
      NO_DATE: 2024-13-45
      STAMP: 2024-01-02T03:04:05.60Z
      ZONED: 2024-01-02T03:04:05+02:00
      SPACED: 2024-01-02 03:04:05
      NO_ZONE: 2024-01-02T03:04:05
      TILDE: ~
      WORD_NULL: Null
      QUOTED: "0440"
      TAGGED: !!str 1.10
      EQUALS: =
      FOLDED: >
        a
        b
      UNICODE: "Größe \u00e9 😀"
    labels: {number: 1.50, nothing: ~}
