services:
  included: {image: "app:${A}", volumes: ["./a:/a"]}
  base: {image: base, user: base}
