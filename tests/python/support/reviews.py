"""An account with helpers for access reviews."""

import json

from support.callers import Caller, Key, Response

SERVICE = "AccessReviewService"
ADMINISTRATOR = "arn:aws:iam::aws:policy/AdministratorAccess"


def document(action: str, **rest) -> str:
    statement = {"Effect": "Allow", "Action": action, **(rest or {"Resource": "*"})}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]})


class Account:
    """Methods act on the review that was started last. Identities are named without their type."""

    def __init__(self, root: Caller, account_id: str):
        self.root, self.id, self.review = root, account_id, ""

    def arn(self, resource: str) -> str:
        return f"arn:aws:iam::{self.id}:{resource}"

    def user(self, name: str, action: str = "") -> Caller:
        self.root.call_ok("iam CreateUser", UserName=name)
        if action:
            policy = {"PolicyName": "own", "PolicyDocument": document(action)}
            self.root.call_ok("iam PutUserPolicy", UserName=name, **policy)
        key = Key.of(self.root.call_ok("iam CreateAccessKey", UserName=name)["AccessKey"])
        return self.root.connection.caller(key)

    def trust_policy(self, trusted: str) -> str:
        return document("sts:AssumeRole", Principal={"AWS": self.arn(trusted)})

    def role(self, name: str, trusted: str = "root") -> str:
        trust = self.trust_policy(trusted)
        self.root.call_ok("iam CreateRole", RoleName=name, AssumeRolePolicyDocument=trust)
        self.root.call_ok("iam AttachRolePolicy", RoleName=name, PolicyArn=ADMINISTRATOR)
        return self.arn(f"role/{name}")

    def assume(self, caller: Caller, role: str) -> Caller:
        session = caller.call_ok("sts AssumeRole", RoleArn=role, RoleSessionName="review")
        return caller.connection.caller(Key.of(session["Credentials"]))

    def start(self, **parameters) -> None:
        started = self.root.call_ok(f"{SERVICE}/StartAccessReview", **parameters)
        self.review = started["review"]["review_id"]

    def call(self, caller: Caller, method: str, **parameters) -> Response:
        return caller.call(f"{SERVICE}/{method}", {"review_id": self.review, **parameters})

    def items(self, caller: Caller | None = None, **conditions) -> dict:
        response = self.call(caller or self.root, "ListAccessReviewItems", filter=conditions)
        assert response.ok, response
        return {item["arn"].rsplit("/", 1)[1]: item for item in response.body.get("items", [])}

    def decide(self, caller: Caller, *names, decision="KEEP", reason="checked", seen=None):
        seen = seen or self.items()
        items = [{key: seen[name][key] for key in ("identity_id", "fingerprint")} for name in names]
        parameters = {"items": items, "decision": f"REVIEW_DECISION_{decision}", "reason": reason}
        return self.call(caller, "DecideAccessReviewItems", **parameters)

    def sign_off(self, caller: Caller, **parameters) -> Response:
        review = self.call(self.root, "GetAccessReview").body["review"]
        parameters.setdefault("result_digest", review.get("result_digest", ""))
        return self.call(caller, "SignOffAccessReview", **parameters)
