name: wordpress
x-wordpress: &wordpress
  image: wordpress:${VERSION}
  environment:
    WORDPRESS_DB_HOST: db
    WORDPRESS_DB_NAME: wordpress
    WORDPRESS_DB_USER_FILE: /run/secrets/db_user
    WORDPRESS_DB_PASSWORD_FILE: /run/secrets/db_password
    WORDPRESS_AUTH_KEY_FILE: /run/secrets/auth_key
    WORDPRESS_CONFIG_EXTRA: define('WP_HOME', 'https://${DOMAIN}'); define('WP_SITEURL', WP_HOME);
  secrets: [db_user, db_password, auth_key]
services:
  web:
    <<: *wordpress
    restart: always
    volumes: ["uploads:/var/www/html/wp-content/uploads"]
    depends_on:
      migrate: {condition: service_completed_successfully}
    x-skep:
      http: {port: 80}
      rollout: {strategy: canary, steps: ["25:pause", 100], bake: 5s}
  migrate:
    <<: *wordpress
    command: [update-db]
    depends_on:
      db: {condition: service_healthy}
  db:
    image: mariadb:10.11
    restart: always
    environment:
      MARIADB_DATABASE: wordpress
      MARIADB_USER: wordpress
      MARIADB_PASSWORD_FILE: /run/secrets/db_password
      MARIADB_ROOT_PASSWORD_FILE: /run/secrets/db_root_password
    secrets: [db_password, db_root_password]
    volumes: ["rows:/var/lib/mysql"]
volumes:
  rows:
  uploads:
    x-skep: {volume: shared}
secrets:
  db_user: {file: secrets/db_user}
  db_password: {file: secrets/db_password}
  db_root_password: {file: secrets/db_root_password}
  auth_key: {file: secrets/auth_key}
