"""How to test software against eventual consistency, over gRPC.

Code that uses what it has just created fails in another region, and works once it waits.
"""

import uuid

import grpc
import pytest

from support.grpc import GrpcClient, generate_stubs
from support.wait import wait_until

pytestmark = pytest.mark.replicated(timeout_factor=1)


CLUSTER = "/tidegate.cluster.v1.ClusterService/"
IAM = "/tidegate.iam.v1.IamService/"
AUTHORIZE = "/tidegate.decision.v1.DecisionService/Authorize"
WAIT = "/tidegate.propagation.v1.PropagationService/WaitForPropagation"
READ_ONLY = "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"


class Regions:
    """Clients for the home region and for a remote region."""

    def __init__(self, profile: dict):
        from tidegate.cluster.v1 import cluster_pb2
        from tidegate.decision.v1 import decision_pb2
        from tidegate.iam.v1 import iam_pb2
        from tidegate.propagation.v1 import propagation_pb2

        self.cluster, self.decision = cluster_pb2, decision_pb2
        self.iam, self.propagation = iam_pb2, propagation_pb2
        self.home, self.remote = GrpcClient(profile, "n1"), GrpcClient(profile, "n5")

    def control_remote(self, method: str, **fields):
        """Calls a development mode method on the remote node."""
        request = getattr(self.cluster, method + "Request")(**fields)
        return self.remote.call(
            CLUSTER + method, request, getattr(self.cluster, method + "Response")
        )

    def create_reader(self) -> tuple[str, str]:
        """Creates a user who may read. Returns the ARN and the last consistency token."""
        name = "reader-" + uuid.uuid4().hex
        request = self.iam.CreateUserRequest(user_name=name, request_id=uuid.uuid4().hex)
        created = self.home.call(IAM + "CreateUser", request, self.iam.CreateUserResponse)
        request = self.iam.AttachUserPolicyRequest(
            user_name=name, policy_arn=READ_ONLY, request_id=uuid.uuid4().hex
        )
        attached = self.home.call(
            IAM + "AttachUserPolicy", request, self.iam.AttachUserPolicyResponse
        )
        return created.user.arn, attached.metadata.token

    def can_read_remotely(self, arn: str) -> bool:
        authz = self.decision.AuthorizationRequest(
            principal=arn, action="s3:GetObject", resource="arn:aws:s3:::photos/cat.jpg"
        )
        request = self.decision.AuthorizeRequest(request=authz)
        try:
            response = self.remote.call(AUTHORIZE, request, self.decision.AuthorizeResponse)
        except grpc.RpcError as error:
            assert error.code() == grpc.StatusCode.NOT_FOUND, error
            return False
        return response.decision.effect == self.decision.EFFECT_ALLOW

    def wait_for_propagation(self, token: str) -> bool:
        """Returns whether the change has taken effect on every node."""
        request = self.propagation.WaitForPropagationRequest(token=token)
        for event in self.home.stream(WAIT, request, self.propagation.WaitForPropagationResponse):
            if event.HasField("finished"):
                return event.finished.covered
        return False


@pytest.fixture(scope="module")
def regions(cluster, protos):
    generate_stubs(protos)
    return Regions(cluster.profile)


@pytest.fixture
def aws_like(regions):
    """Changes take 3 to 4 s to reach the remote region. The seed makes the delays repeatable."""
    regions.control_remote("SetPropagationModel", model="aws-like", seed=7)
    yield
    regions.control_remote("SetPropagationModel", model="instant")


@pytest.fixture
def frozen(regions):
    """Changes do not take effect in the remote region, however slow the test is."""
    regions.control_remote("FreezePropagation")
    yield
    regions.control_remote("ThawPropagation")


def test_create_then_use_fails(regions, frozen):
    arn, _token = regions.create_reader()
    assert not regions.can_read_remotely(arn)


def test_create_wait_then_use_succeeds(regions, aws_like):
    arn, token = regions.create_reader()
    assert regions.wait_for_propagation(token)
    assert regions.can_read_remotely(arn)


def test_held_changes_are_released_one_at_a_time(regions, frozen):
    first, first_token = regions.create_reader()
    second, second_token = regions.create_reader()

    regions.control_remote("ReleaseChange", token=first_token)
    wait_until(lambda: regions.can_read_remotely(first), "the released change takes effect")
    assert not regions.can_read_remotely(second), "the later change is still held"
    regions.control_remote("ThawPropagation")
    assert regions.wait_for_propagation(second_token)
    assert regions.can_read_remotely(second)
