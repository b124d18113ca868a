"""`tidegate policy review --trusted` lets routine work for a team's own callers pass."""

import pytest

from support.analysis import ERROR, FINDING, allow, trust
from support.review import READ, VENDOR, app, github, review
from support.terraform_plan import plan

GITHUB = "token.actions.githubusercontent.com"
PROVIDER = {"name": GITHUB, "audiences": ["*"], "subjects": ["repo:acme/*"]}
TRUSTED = ("--trusted", {"accounts": ["999999999999"], "providers": [PROVIDER]})
MAIN = github("repo:acme/shop:ref:refs/heads/main")
ONE_MORE_ACTION = plan(app(READ, trusted=MAIN), app(READ, allow("ecr:Describe*"), trusted=MAIN))
EXTERNAL_ID = trust(VENDOR, Condition={"StringEquals": {"sts:ExternalId": "abc"}})


def test_routine_change_passes_only_with_a_declaration(analyze):
    result = analyze("review", ONE_MORE_ACTION)
    assert result.returncode == FINDING and "--trusted" in result.stdout, result
    assert review(analyze, ONE_MORE_ACTION, *TRUSTED)["result"] == "passed"


@pytest.mark.parametrize("flags", [(), ("--format", "markdown"), ("-o", "json")])
def test_report_lists_the_declarations(analyze, flags):
    result = analyze("review", plan({}, {}), *TRUSTED, *flags)
    assert all(text in result.stdout for text in ("999999999999", GITHUB, "repo:acme/*")), result


def test_dropped_condition_fails_and_shows_the_old_statement(analyze):
    change = plan(app(trusted=EXTERNAL_ID), app(trusted=trust(VENDOR)))
    result = analyze("review", change, *TRUSTED)
    assert result.returncode == FINDING, result
    assert result.stdout.index("sts:ExternalId StringEquals abc") < result.stdout.index("+ Allow")


@pytest.mark.parametrize(
    "declarations",
    ["missing", {"account": []}, {"providers": [PROVIDER | {"subjects": ["repo:*"]}]}],
)
def test_bad_declarations_are_an_error(analyze, declarations):
    result = analyze("review", ONE_MORE_ACTION, "--trusted", declarations)
    assert (result.returncode, result.stdout) == (ERROR, ""), result
