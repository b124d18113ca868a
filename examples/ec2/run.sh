#!/usr/bin/env bash
# Applies, tests and destroys the example. The argument is a file with the deployer's policy.
set -euo pipefail
: "${TIDEGATE_PROFILE:?use tidegate dev run}" "${AWS_ENDPOINT_URL:?use tidegate dev run}"

policy=arn:aws:iam::aws:policy/AdministratorAccess
if (($#)); then
  policy=$(aws iam create-policy --policy-name deployer --policy-document "file://$1" \
    --query Policy.Arn --output text)
fi
aws iam create-user --user-name deployer >/dev/null
aws iam attach-user-policy --user-name deployer --policy-arn "$policy"
read -r id secret < <(aws iam create-access-key --user-name deployer \
  --query 'AccessKey.[AccessKeyId,SecretAccessKey]' --output text)

# The state must not outlive the temporary cluster.
state=$(mktemp -d)
trap 'rm -r "$state"' EXIT
deployer() {
  AWS_ACCESS_KEY_ID=$id AWS_SECRET_ACCESS_KEY=$secret \
    terraform -chdir=terraform "$1" -auto-approve -state="$state/terraform.tfstate"
}

deployer apply
pytest
deployer destroy
