"""An account that deploys CloudFormation stacks, and parts of templates."""

import functools
import json

from support.gateway import Identity, Tenant, policy, unique

TRUST = {
    "Version": "2012-10-17",
    "Statement": [
        {
            "Effect": "Allow",
            "Principal": {"AWS": {"Ref": "AWS::AccountId"}, "Service": "lambda.amazonaws.com"},
            "Action": "sts:AssumeRole",
        },
        {"Ref": "AWS::NoValue"},
    ],
}


class Account(Tenant):
    """A new account, with a CloudFormation client for its root user."""

    def __init__(self, dev):
        super().__init__(dev)
        self.stacks = self.client("cloudformation")

    def client(self, service: str, who: Identity | None = None):
        who = who or self.root
        return self.cluster.gateway_client(service, keys=who.keys, token=who.token)

    def deploy(self, name: str, resources: dict, operation="create_stack") -> dict:
        """Returns the physical ID of each resource."""
        getattr(self.stacks, operation)(StackName=name, TemplateBody=template(resources))
        listed = self.stacks.list_stack_resources(StackName=name)["StackResourceSummaries"]
        return {entry["LogicalResourceId"]: entry["PhysicalResourceId"] for entry in listed}

    @functools.cached_property
    def bucket(self) -> str:
        s3, name = self.client("s3"), unique("templates")
        location = {"LocationConstraint": s3.meta.region_name}
        s3.create_bucket(Bucket=name, CreateBucketConfiguration=location)
        return name

    def upload(self, key: str, body: str, **more) -> str:
        """Returns the object's URL."""
        self.client("s3").put_object(Bucket=self.bucket, Key=key, Body=body, **more)
        return f"https://s3.amazonaws.com/{self.bucket}/{key}"

    def findings(self, key="findings") -> str:
        output = self.cluster.tidegate("dev", "findings", "--output", "json", code=None).stdout
        own = [found for found in json.loads(output)[key] if self.id in found["source"]]
        return "\n".join(found["message"] for found in own)

    def roles(self) -> list[str]:
        return [role["RoleName"] for role in self.iam.list_roles()["Roles"]]


def template(resources: dict) -> str:
    return json.dumps({"Resources": resources})


def resource(kind: str, **properties) -> dict:
    return {"Type": f"AWS::{kind}", "Properties": properties}


def allow(action: str, **more) -> dict:
    return json.loads(policy({"Action": action} | more))


def role(action="sqs:ListQueues", **more) -> dict:
    policies = [{"PolicyName": "own", "PolicyDocument": allow(action)}]
    return resource("IAM::Role", AssumeRolePolicyDocument=TRUST, Policies=policies, **more)


def grant(action: str, name={"Ref": "Role"}) -> dict:  # noqa: B006
    return resource("IAM::Policy", PolicyName="grant", PolicyDocument=allow(action), Roles=[name])


def function(arn) -> dict:
    code = {"ZipFile": "pass"}
    return resource("Lambda::Function", Role=arn, Code=code, Runtime="python3.12", Handler="a.b")
