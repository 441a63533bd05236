# The manual's site: `make docs`. It loads nothing from other hosts, and works from file:// too.
site_name: Skep
site_dir: build/site
hooks:
  - packaging/site_hooks/offline_search.py
  - packaging/site_hooks/source_links.py

theme:
  name: material
  custom_dir: packaging/site_theme
  font: false
  icon:
    logo: material/beehive-outline
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      primary: amber
      accent: deep orange
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      primary: amber
      accent: amber
  features:
    - content.code.copy
    - navigation.footer
    - navigation.prune
    - navigation.tabs
    - search.highlight
extra_css:
  - assets/stylesheets/skep.css
extra:
  generator: false
  # Without this entry, the plugin `offline` would load the script from unpkg.com.
  polyfills:
    - assets/javascripts/iframe-worker.js

plugins:
  - search:
      # Also split at dots and underscores, so that a part of a label or a metric finds it.
      separator: '[\s\-_.,:=/]+'
  - offline

markdown_extensions:
  - pymdownx.highlight
  - pymdownx.superfences
  - tables
  - toc:
      permalink: true
      # GitHub's anchors.
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}

# `make docs` fails on any warning.
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

# Stubs for the names that earlier releases print.
exclude_docs: |
  /cluster-setup.md
  /compatibility-levels.md
  /configuration.md
  /kubernetes.md
  /prometheus.md
  /scale.md
not_in_nav: |
  /decisions/0*.md

nav:
  - Home:
      - README.md
      - guides/ten-minutes.md
  - Tutorial:
      - tutorial/first-deploy.md
      - tutorial/first-canary.md
      - tutorial/first-rotation.md
      - tutorial/first-backup.md
      - tutorial/lost-node.md
  - Guides:
      - Set up:
          - guides/install.md
          - guides/cluster-setup.md
          - guides/use-a-laptop.md
          - guides/span-providers.md
      - Move to Skep:
          - guides/from-swarm.md
          - guides/from-compose.md
          - guides/take-over-docker.md
      - Deploy:
          - guides/deploy-a-stack.md
          - guides/roll-back.md
          - guides/migrations.md
          - guides/staging.md
          - guides/preview-a-branch.md
          - guides/branch-to-production.md
          - guides/ci.md
          - guides/canary.md
          - guides/blue-green.md
          - guides/run-jobs.md
          - guides/scale-a-service.md
      - Serve traffic:
          - guides/dns-and-https.md
          - guides/protect-a-site.md
          - guides/own-proxy.md
      - Keep data:
          - guides/database.md
          - guides/database-failover.md
          - guides/upgrade-a-database.md
          - guides/back-up-data.md
          - guides/move-data.md
          - guides/disaster-recovery.md
      - Secrets and access:
          - guides/use-secrets.md
          - guides/change-a-password.md
          - guides/use-vault.md
          - guides/sign-images.md
          - guides/teams.md
          - guides/single-sign-on.md
      - Operate:
          - guides/watch-a-cluster.md
          - guides/debug-a-task.md
          - guides/troubleshooting.md
          - guides/maintain-a-node.md
          - guides/update-the-system.md
          - guides/upgrade.md
  - Concepts:
      - concepts/how-a-cluster-works.md
      - concepts/how-a-deploy-works.md
      - concepts/how-requests-arrive.md
      - concepts/where-data-lives.md
      - concepts/how-secrets-travel.md
      - concepts/who-may-do-what.md
  - Reference:
      - Interfaces:
          - reference/commands.md
          - reference/cli.md
          - reference/labels.md
          - reference/label-syntax.md
          - reference/options.md
          - reference/configuration.md
          - reference/operations.md
          - reference/api.md
          - reference/metrics.md
      - Stacks and services:
          - reference/stacks.md
          - reference/previews.md
          - reference/compose-files.md
          - reference/environments.md
          - reference/plan-notes.md
          - reference/daily-verbs.md
          - reference/init.md
          - reference/deploy-from-source.md
          - reference/promotion.md
          - reference/services.md
          - reference/readiness.md
          - reference/verdicts.md
          - reference/tasks.md
          - reference/rollouts.md
          - reference/autoscaling.md
          - reference/templates.md
          - reference/privileges.md
      - Traffic:
          - reference/gateway.md
          - reference/gateway-options.md
          - reference/wildcard-certificates.md
          - reference/gateway-logs.md
          - reference/proxies.md
          - reference/networks.md
          - reference/addresses.md
          - reference/wireguard.md
          - reference/outbound.md
      - Data:
          - reference/volumes.md
          - reference/stateful.md
          - reference/failover.md
          - reference/postgres-members.md
          - reference/replication.md
          - reference/switchovers.md
          - reference/member-data.md
          - reference/standby-copies.md
          - reference/preview-data.md
          - reference/cluster-volumes.md
          - reference/backups.md
          - reference/backup-recipes.md
          - reference/major-upgrades.md
          - reference/trials.md
          - reference/restore.md
      - Images:
          - reference/images.md
          - reference/build.md
          - reference/cluster-images.md
          - reference/image-cleanup.md
          - reference/signed-images.md
      - Secrets:
          - reference/secrets.md
          - reference/sealed-secrets.md
          - reference/vault.md
          - reference/identity.md
      - Access and security:
          - reference/security.md
          - reference/roles.md
          - reference/entitlements.md
          - reference/scope-images.md
          - reference/login.md
          - reference/providers.md
          - reference/tls.md
          - reference/audit.md
          - reference/security-profiles.md
      - Monitoring:
          - reference/monitoring.md
          - reference/logging.md
          - reference/notifications.md
          - reference/prometheus.md
          - reference/dashboard.md
          - reference/dashboard-hosting.md
      - Clusters and nodes:
          - reference/installation.md
          - reference/machines.md
          - reference/swarm.md
          - reference/maintenance.md
          - reference/recovery.md
          - reference/scale.md
          - reference/rootless.md
          - reference/kubernetes.md
      - Plugins:
          - reference/plugins.md
          - reference/network-plugins.md
          - reference/authorization-plugins.md
      - Upgrades and compatibility:
          - reference/upgrades.md
          - reference/upgrade-notes.md
          - reference/formats.md
          - reference/applications.md
          - reference/compatibility.md
          - reference/docker-files.md
          - reference/limitations.md
          - reference/comparison.md
      - reference/glossary.md
  - Benchmarks: benchmarks.md
  - Contributing:
      - Overview: source/CONTRIBUTING.md
      - contributing/architecture.md
      - contributing/development.md
      - contributing/measuring.md
      - source/CHANGELOG.md
  - Decisions: decisions/README.md
