name: mediawiki
x-mediawiki: &mediawiki
  image: mediawiki:${VERSION}
  environment: {MW_CONFIG_FILE: /etc/wiki.php}
  configs: [{source: settings, target: /etc/wiki.php}]
  secrets: [db_user, db_password, secret_key]
  volumes: ["images:/var/www/html/images"]
services:
  web:
    <<: *mediawiki
    restart: always
    depends_on: &migrated
      migrate: {condition: service_completed_successfully}
    x-skep:
      http: {port: 80}
      rollout: {strategy: canary, steps: ["25:pause", 100], bake: 5s}
  jobs:
    <<: *mediawiki
    restart: always
    command: [php, maintenance/runJobs.php, --wait]
    depends_on: *migrated
  migrate:
    <<: *mediawiki
    # As MediaWiki's manual asks, the wiki is read-only meanwhile. Otherwise pages can get lost.
    command:
      - sh
      - -c
      - trap 'rm images/lock' EXIT; echo Updating >images/lock; sleep 5; install-or-update
    depends_on:
      db: {condition: service_healthy}
  db:
    image: mariadb:10.11
    restart: always
    environment:
      MARIADB_DATABASE: wiki
      MARIADB_USER: wiki
      MARIADB_PASSWORD_FILE: /run/secrets/db_password
      MARIADB_ROOT_PASSWORD_FILE: /run/secrets/db_root_password
    secrets: [db_password, db_root_password]
    volumes: ["rows:/var/lib/mysql"]
    healthcheck:
      test: [CMD, healthcheck.sh, --connect, --innodb_initialized]
      start_period: 60s
      interval: 10s
volumes:
  rows:
  images:
    x-skep: {volume: shared}
configs:
  settings:
    content: |
      <?php
      $$wgServer = 'https://${DOMAIN}';
      $$wgForceHTTPS = true;
      $$wgScriptPath = '';
      $$wgDBserver = 'db';
      $$wgDBname = 'wiki';
      $$wgDBuser = file_get_contents('/run/secrets/db_user');
      $$wgDBpassword = file_get_contents('/run/secrets/db_password');
      $$wgSecretKey = file_get_contents('/run/secrets/secret_key');
      $$wgMainCacheType = CACHE_ACCEL;
      $$wgJobRunRate = 0;
      $$wgRateLimits = [];
      $$wgReadOnlyFile = PHP_SAPI === 'cli' ? '/none' : '/var/www/html/images/lock';
      $$wgPingback = false;
secrets:
  db_user: {file: secrets/db_user}
  db_password: {file: secrets/db_password}
  db_root_password: {file: secrets/db_root_password}
  secret_key: {file: secrets/secret_key}
