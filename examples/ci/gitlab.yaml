# A preview for each merge request, staging for each merge, and production's canary for each tag.
# Save this as .gitlab-ci.yml, and comment.py as ci/comment.py.
# See ../../docs/guides/branch-to-production.md.
variables:
  CLUSTER: skep.example.com
  CA_FINGERPRINT: YOUR_FINGERPRINT # from `skep cluster tls`; it is no secret
  SKEP_WHEEL: https://example.com/skep/0.6.0/skep_client-0.6.0-py3-none-any.whl
  SKEP_SHA256: YOUR_HASH # of that wheel, from the release's SHA256SUMS

.skep: &skep
  stage: deploy
  image: python:3.15
  timeout: 45m
  id_tokens:
    SKEP_ID_TOKEN: {aud: "https://skep.example.com"}
  before_script:
    - pip install --no-deps --require-hashes "$SKEP_WHEEL#sha256=$SKEP_SHA256"
    - pip install h11==0.16.0 msgspec==0.23.0 pyyaml==6.0.5 wsproto==1.3.2
    - skep login "$CLUSTER" --ca-fingerprint "$CA_FINGERPRINT" --provider gitlab --use

preview:
  <<: *skep
  rules:
    - if: &own-request >-
        $CI_PIPELINE_SOURCE == "merge_request_event" &&
        $CI_MERGE_REQUEST_SOURCE_PROJECT_ID == $CI_MERGE_REQUEST_PROJECT_ID
  # The removal has the same group, so it waits for a running deploy.
  resource_group: preview-$CI_MERGE_REQUEST_IID
  environment:
    name: preview/$CI_MERGE_REQUEST_IID
    url: http://pr-$CI_MERGE_REQUEST_IID.preview.example.com
    on_stop: remove-preview
  script:
    # The file stays out of the checkout during the build, or it could enter an image.
    - mkdir -p "$CI_PROJECT_DIR.tmp"
    - >-
      skep deploy --env "pr-$CI_MERGE_REQUEST_IID" --ttl 3d --prune --replace
      --markdown "$CI_PROJECT_DIR.tmp/comment-$CI_JOB_ID.md"
  after_script:
    - mv "$CI_PROJECT_DIR.tmp/comment-$CI_JOB_ID.md" comment.md
    # A job's own token cannot comment. Without COMMENT_TOKEN, the request only links to the file.
    - if [ -n "$COMMENT_TOKEN" ]; then python3 ci/comment.py "$CI_MERGE_REQUEST_IID" comment.md; fi
  artifacts: {when: always, expose_as: Preview, paths: [comment.md]}

# GitLab starts this job when the request is merged or closed.
remove-preview:
  <<: *skep
  rules:
    - {if: *own-request, when: manual, allow_failure: true}
  resource_group: preview-$CI_MERGE_REQUEST_IID
  environment:
    name: preview/$CI_MERGE_REQUEST_IID
    action: stop
  variables: {GIT_STRATEGY: none} # the branch may be gone
  script:
    - skep stack rm "shop-pr-$CI_MERGE_REQUEST_IID"

staging:
  <<: *skep
  rules:
    - if: $CI_PIPELINE_SOURCE == "push" && $CI_COMMIT_BRANCH == "main"
  resource_group: staging
  environment: {name: staging}
  # With the whole history, Skep refuses a late job whose commit is older than the deployed one.
  variables: {GIT_DEPTH: "0"}
  script:
    - skep deploy --env staging --prune --queue

production:
  <<: *skep
  rules:
    - if: $CI_PIPELINE_SOURCE == "push" && $CI_COMMIT_TAG =~ /^v/
  resource_group: production
  environment: {name: production}
  variables: {GIT_DEPTH: "0"}
  script:
    - >-
      skep deploy --env production --from staging --prune --queue --until-paused
      --message "$CI_COMMIT_TAG"
