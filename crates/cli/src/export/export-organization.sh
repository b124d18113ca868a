#!/usr/bin/env bash
# Saves an AWS organization's tree, SCPs, RCPs and IAM configuration to a directory. It changes
# nothing in AWS. It needs bash 3.2 or later, POSIX utilities and the AWS CLI (version 1 or 2).
# See docs/guides/organization-export.md.

# Tracing is turned off because it would print credentials.
set +x -euo pipefail
umask 077

usage() {
    cat <<'END'
Usage: export-organization.sh [OPTIONS] DIRECTORY

Run it with credentials of the management account or of a delegated administrator.

  --role NAME         Role to assume in the other accounts, with its path if it has one
                      [default: OrganizationAccountAccessRole]
  --profile NAME      AWS CLI profile
  --region NAME       Region, which also selects the partition
  --endpoint-url URL  Endpoint for Organizations, STS and IAM

Exits with 0 if it read every active account, with 2 if it saved an export without some of them,
and with 1 if it saved nothing.
END
}

fail() {
    printf 'error: %s\n' "$1" >&2
    exit 1
}

# The number of accounts that are read at the same time.
readonly PARALLEL_ACCOUNTS=8
# Limits the sessions to one read, even if the role is an administrator.
readonly SESSION_POLICY='{"Version": "2012-10-17", "Statement": [{"Effect": "Allow",
  "Action": "iam:GetAccountAuthorizationDetails", "Resource": "*"}]}'
# Omits the old versions of AWS managed policies, which can take megabytes in each account.
readonly DETAILS_QUERY="merge(@, {Policies: (Policies || \`[]\`)[].merge(@, {PolicyVersionList:
  (contains(Arn, ':aws:policy/') && PolicyVersionList[?IsDefaultVersion]) || PolicyVersionList})})"

role=OrganizationAccountAccessRole profile='' region='' endpoint='' directory=''
while [ $# -gt 0 ]; do
    case $1 in
        -h | --help) usage; exit ;;
        --*=*) set -- "${1%%=*}" "${1#*=}" "${@:2}" ;;
        --role | --profile | --region | --endpoint-url)
            [ -n "${2:-}" ] || fail "$1 needs a value"
            case $1 in
                --role) role=${2#/} ;;
                --profile) profile=$2 ;;
                --region) region=$2 ;;
                *) endpoint=$2 ;;
            esac
            shift 2 ;;
        -*) fail "unknown option $1; see --help" ;;
        *) [ -z "$directory" ] || fail "unexpected argument $1"; directory=${1%/}; shift ;;
    esac
done
[ -n "$directory" ] || { usage >&2; exit 1; }
[ ! -e "$directory" ] || fail "$directory already exists; name a new directory"
command -v aws >/dev/null || fail 'the AWS CLI is not installed'

# The CLI fetches all pages, and retries throttled requests with exponential backoff.
export AWS_RETRY_MODE=${AWS_RETRY_MODE:-standard} AWS_MAX_ATTEMPTS=${AWS_MAX_ATTEMPTS:-10}
export AWS_PAGER='' AWS_CLI_AUTO_PROMPT=off AWS_CLI_OUTPUT_ENCODING=UTF-8 PYTHONIOENCODING=UTF-8
[ -z "$profile" ] || export AWS_PROFILE=$profile AWS_DEFAULT_PROFILE=$profile

# call FORMAT SERVICE OPERATION [ARGUMENT...]
call() {
    aws ${profile:+--profile "$profile"} ${region:+--region "$region"} \
        ${endpoint:+--endpoint-url "$endpoint"} --output "$@"
}

# Prints the values of the string member $1 in the JSON on stdin. The CLI prints one member per
# line and escapes line breaks, so a value cannot be mistaken for a member.
values() {
    sed -n "s/^ *\"$1\": \"\(.*\)\"[^\"]*\$/\1/p"
}

# Prints the members $1 and $2 of each object in the file $3, separated by a space.
pairs() {
    paste -d ' ' <(values "$1" <"$3") <(values "$2" <"$3")
}

# Saves the accounts and units below the parent with the ID $1 and the name $2.
save_children() {
    local id name units=$work/units/$1.json
    call json organizations list-accounts-for-parent --parent-id "$1" >"$work/response"
    call json organizations list-organizational-units-for-parent --parent-id "$1" >"$units"
    { pairs Id Name "$work/response"; pairs Id Name "$units"; } | while read -r id name; do
        printf '%s %s  # %s in %s\n' "$id" "$1" "$name" "$2"
    done >>"$work/parents.txt"
    while read -r id name <&3; do
        save_children "$id" "$name"
    done 3< <(pairs Id Name "$units")
}

# Saves the policies of type $1 in the folder $2.
save_policies() {
    local id name target target_name
    if [ "$(values FeatureSet <"$work/description")" != ALL ]; then
        echo '{"Policies": []}' >"$work/$2.json"
        return
    fi
    call json organizations list-policies --filter "$1" >"$work/$2.json"
    while read -r id name <&3; do
        call text organizations describe-policy --policy-id "$id" --query Policy.Content \
            >"$work/$2/$id.json"
        call json organizations list-targets-for-policy --policy-id "$id" >"$work/response"
        pairs TargetId Name "$work/response" | while read -r target target_name; do
            printf '%s %s  # %s on %s\n' "$id" "$target" "$name" "$target_name"
        done >>"$work/attachments.txt"
    done 3< <(pairs Id Name "$work/$2.json")
}

# Prints the authorization details of account $1. The credentials exist only in this subshell.
read_account() (
    if [ "$1" != "$own_account" ]; then
        session=$(call json sts assume-role --role-arn "arn:$partition:iam::$1:role/$role" \
            --role-session-name tidegate-export --policy "$SESSION_POLICY") || exit
        # `printf` is a builtin, so its arguments do not appear in the process list.
        credential() { printf '%s\n' "$session" | values "$1" | grep .; }
        AWS_ACCESS_KEY_ID=$(credential AccessKeyId) || exit
        AWS_SECRET_ACCESS_KEY=$(credential SecretAccessKey) || exit
        AWS_SESSION_TOKEN=$(credential SessionToken) || exit
        export AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY AWS_SESSION_TOKEN
        unset AWS_SECURITY_TOKEN AWS_CREDENTIAL_EXPIRATION AWS_ACCOUNT_ID
        # `--profile` would override these credentials. AWS_PROFILE still supplies its settings.
        profile=''
    fi
    call json iam get-account-authorization-details --query "$DETAILS_QUERY"
)

# Saves the accounts that are named as arguments, in parallel, and records those that fail.
save_accounts() {
    local id
    for id in "$@"; do
        read_account "$id" >"$work/pending/$id.json" 2>"$work/pending/$id.error" &&
            mv "$work/pending/$id.json" "$work/accounts/" &
    done
    wait
    for id in "$@"; do
        [ -e "$work/accounts/$id.json" ] ||
            printf '%s %s\n' "$id" "$(tr -s '[:cntrl:]' ' ' <"$work/pending/$id.error")"
    done >>"$work/unread.txt"
}

[ "$(aws configure get cli_history 2>/dev/null)" != enabled ] ||
    fail 'cli_history is enabled, so the AWS CLI would write credentials to disk; disable it'

mkdir -p "$(dirname "$directory")"
work=$(mktemp -d "$directory.partial.XXXXXX")
trap 'wait; rm -rf "$work"; fail "the export did not finish, and nothing was saved"' EXIT
trap exit HUP INT TERM
mkdir "$work"/{accounts,pending,rcps,scps,units}
echo '# An account or unit, and its parent.' >"$work/parents.txt"
echo '# A policy, and a root, unit or account that it is attached to.' >"$work/attachments.txt"
: >"$work/unread.txt"

echo 'Reading the tree' >&2
caller=$(call text sts get-caller-identity --query Arn)
partition=$(echo "$caller" | cut -d : -f 2)
own_account=$(echo "$caller" | cut -d : -f 5)
call json organizations describe-organization >"$work/description"
call json organizations list-roots >"$work/roots.json"
call json organizations list-accounts >"$work/accounts.json"
save_children "$(values Id <"$work/roots.json")" Root
placed=$(grep '^[0-9]' "$work/parents.txt" | cut -d ' ' -f 1 | sort)
[ "$placed" = "$(values Id <"$work/accounts.json" | sort)" ] ||
    fail 'an account was added, moved or removed during the export; try again'

echo 'Reading the policies' >&2
save_policies SERVICE_CONTROL_POLICY scps
save_policies RESOURCE_CONTROL_POLICY rcps

# `State` replaces `Status`, but older versions of the CLI do not print it.
state_member=Status
if grep -q '^ *"State": ' "$work/accounts.json"; then state_member=State; fi
active=() exit_code=0
while read -r id state; do
    case $state in
        SUSPENDED | CLOSED) echo "$id the account is $state" >>"$work/unread.txt" ;;
        *) active+=("$id") ;;
    esac
done < <(pairs Id "$state_member" "$work/accounts.json")
for ((next = 0; next < ${#active[@]}; next += PARALLEL_ACCOUNTS)); do
    echo "Reading the accounts ($next of ${#active[@]} done)" >&2
    save_accounts "${active[@]:next:PARALLEL_ACCOUNTS}"
done
for id in "${active[@]}"; do
    [ -e "$work/accounts/$id.json" ] || exit_code=2
done

# Readers require organization.json, so they reject what a killed script leaves behind.
rm -r "$work/pending" "$work/response"
mv "$work/description" "$work/organization.json"
mv "$work" "$directory"
trap - EXIT

echo "Saved $directory. It has no resource policies, identity providers or credentials." >&2
if [ -s "$directory/unread.txt" ]; then
    echo 'These accounts were not read:' >&2
    cat "$directory/unread.txt" >&2
fi
exit "$exit_code"
