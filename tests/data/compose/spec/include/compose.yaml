include:
  - db/compose.yaml
  - path: [db/cache.yaml, cache.override.yaml]
    project_directory: .
    env_file: cache.env
services:
  web:
    image: app:${VERSION:-1}
    depends_on: [db, cache]
