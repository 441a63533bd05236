# The access policy for github.yaml or gitlab.yaml. Delete the provider that you do not use, with
# its grants. See ../../docs/guides/branch-to-production.md.
#
# A branch can rewrite its workflow, so only these rules keep it out of staging and production.
providers:
  github:
    issuer: https://token.actions.githubusercontent.com
    audience: https://skep.example.com
    rules:
      - user: production
        claims: {repository_id: YOUR_ID, event_name: push, ref: refs/tags/v*, ref_protected: "true"}
      - user: staging
        claims: {repository_id: YOUR_ID, event_name: push, ref: refs/heads/main, ref_protected: "true"}
      # This rule names no ref, since the job that follows a merge has the ref of main.
      - user: previews
        claims: {repository_id: YOUR_ID, event_name: pull_request, environment: preview}
  gitlab:
    issuer: https://gitlab.com
    audience: https://skep.example.com
    rules:
      - user: production
        claims: {project_id: YOUR_ID, pipeline_source: push, ref_path: refs/tags/v*, ref_protected: "true"}
      - user: staging
        claims: {project_id: YOUR_ID, pipeline_source: push, ref_path: refs/heads/main, ref_protected: "true"}
      - user: previews
        claims: {project_id: YOUR_ID, pipeline_source: merge_request_event, environment: preview/*}

scopes:
  production:
    stacks: [shop]
    hosts: [shop.example.com]
    ports: [8080]
    managers: true
  staging:
    stacks: [shop-staging]
    hosts: [staging.example.com]
    managers: true
  previews: # unreviewed code runs only on workers
    stacks: ["shop-pr-*"]
    hosts: ["*.preview.example.com"]
    quota: {stacks: 10}

roles:
  promoter: # for --from
    rules:
      - {verbs: [inspect], kinds: [stack]}
      - {verbs: [export], kinds: [image]}
  copier: # for data-from
    rules:
      - {verbs: [export], kinds: [stack]}

grants:
  - {user: "github:production", role: deployer, scope: production}
  - {user: "github:production", role: promoter, scope: staging}
  - {user: "github:staging", role: deployer, scope: staging}
  - {user: "github:previews", role: deployer, scope: previews}
  - {user: "github:previews", role: copier, scope: staging}

  - {user: "gitlab:production", role: deployer, scope: production}
  - {user: "gitlab:production", role: promoter, scope: staging}
  - {user: "gitlab:staging", role: deployer, scope: staging}
  - {user: "gitlab:previews", role: deployer, scope: previews}
  - {user: "gitlab:previews", role: copier, scope: staging}
