# Preview each edit and verify the bundles, without any private key. Other CI systems run the same commands.
# The runner has bundlegen installed, and the artifact storage with out/ mounted at $ARTIFACTS. If a specification lists
# binaries or images, `plan` needs those files too. chmod is needed because Git does not keep a store's permissions.
default:
  before_script:
    - cp -r "$ARTIFACTS/." .
    - chmod -R go= history
plan:
  rules: [{if: $CI_PIPELINE_SOURCE == "merge_request_event"}]
  script:
    - bundlegen plan sites/*.yaml --pki history --exit-code
  allow_failure: {exit_codes: [8]}
verify:
  script:
    - bundlegen verify sites/*.yaml --pki history --allowed-signers allowed_signers --signer etcd-operators
