"""`tidegate policy review --resolve` when the second plan fails."""

import pytest

from support.review import GRANT, OBJECTS, READ, addresses, app, grant, review
from support.terraform_plan import Ref, plan

DOCUMENT = "data.aws_iam_policy_document.read"
STATEMENT = {"actions": ["s3:GetObject"], "resources": [OBJECTS]}
REBUILT = {DOCUMENT: {"statement": [STATEMENT]}} | app()
REBUILT |= grant(Ref(f"{DOCUMENT}.json"))


@pytest.fixture(params=["false", "no-such-terraform"])
def failing(request, tmp_path):
    """The arguments for a second plan that fails."""
    return ("--resolve", tmp_path, "--terraform", request.param)


def test_first_plan_is_reviewed_with_the_reason(analyze, failing):
    change = plan({}, app(READ))
    report = review(analyze, change, *failing)
    assert report["result"] == "passed"
    assert report["findings"] == review(analyze, change)["findings"]
    assert any("only the first plan" in each for each in report["assumptions"])


def test_rebuilt_policy_cannot_pass(analyze, failing):
    change = plan({}, REBUILT)
    assert review(analyze, change)["result"] == "passed"
    report = review(analyze, change, *failing)
    assert report["result"] == "unknown"
    assert addresses(report, "unknown") == {GRANT}
    assert GRANT in addresses(report, "access")
