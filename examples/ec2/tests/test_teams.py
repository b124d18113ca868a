"""Each team controls only its own instance."""

import pytest
from botocore.exceptions import ClientError

pytestmark = pytest.mark.parametrize(("team", "other"), [("blue", "red"), ("red", "blue")])


def denied():
    return pytest.raises(ClientError, match="UnauthorizedOperation")


def test_team_stops_only_its_own_instance(session, instances, team, other):
    ec2 = session.client("ec2")
    ec2.stop_instances(InstanceIds=[instances[team]])
    ec2.start_instances(InstanceIds=[instances[team]])
    with denied():
        ec2.stop_instances(InstanceIds=[instances[other]])
    with denied():
        ec2.stop_instances(InstanceIds=[instances[team], instances[other]])


def test_team_cannot_change_an_owner(session, instances, team, other):
    ec2 = session.client("ec2")
    ec2.create_tags(Resources=[instances[team]], Tags=[{"Key": "Name", "Value": "web"}])
    for owner, key, value in [(other, "team", team), (other, "Name", "web"), (team, "Team", other)]:
        with denied():
            ec2.create_tags(Resources=[instances[owner]], Tags=[{"Key": key, "Value": value}])
    with denied():
        ec2.delete_tags(Resources=[instances[other]], Tags=[{"Key": "team"}])
    with pytest.raises(ClientError, match="AccessDenied"):
        session.client("iam").tag_user(UserName=team, Tags=[{"Key": "team", "Value": other}])
