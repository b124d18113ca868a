"""A gateway behind nginx, which terminates TLS and reports its clients in headers."""

import contextlib
import types

import pytest

from support.gateway import Gateway, unique
from support.ingress import ELSEWHERE, OFFICE, PROXY, Endpoint, ingress
from support.tools import free_port

LIST_USERS = "/?Action=ListUsers&Version=2010-05-08"
FORGED = {
    "X-Forwarded-For": OFFICE,
    "X-Forwarded-Proto": "https",
    "Forwarded": f'for={OFFICE};proto=https;open="',
}


@pytest.fixture(scope="module", params=["x-forwarded", "forwarded"])
def site(request, gateways, stores, tmp_path_factory):
    """Only the gateway that reads `Forwarded` knows the proxy's TLS version."""
    family, folder = request.param, tmp_path_factory.mktemp("ingress")
    secure, plain = f"https://127.0.0.1:{free_port()}", f"http://127.0.0.1:{free_port()}"
    setting = f"{family}={PROXY}" + (",min-tls=1.2" if family == "forwarded" else "")
    gateway = gateways("moto", "--trusted-proxies", setting, "--url", secure)
    owner = Gateway(folder, gateway.cluster, stores("moto"))
    _, certificate, _, key = owner._create_certificate()
    with ingress(folder, certificate, key, {secure: gateway.url, plain: gateway.url}, family):
        yield types.SimpleNamespace(
            family=family,
            gateway=gateway,
            office=Endpoint(secure, owner.ca),
            elsewhere=Endpoint(secure, owner.ca, ELSEWHERE),
            plain=Endpoint(plain),
        )


@pytest.mark.parametrize(("service", "target"), [("s3", "/"), ("iam", LIST_USERS)])
def test_policies_see_the_client_and_its_scheme(site, tenant, service, target):
    insecure = {"Bool": {"aws:SecureTransport": "false"}}
    user = tenant.user(
        {"Action": "*", "Condition": {"IpAddress": {"aws:SourceIp": OFFICE}}},
        {"Effect": "Deny", "Action": "*", "Condition": insecure},
    )
    assert site.office.request(user, "GET", target, service=service).status == 200
    for endpoint in site.elsewhere, site.plain, Endpoint(site.gateway.url):
        headers = endpoint.sign(user, "GET", target, service=service) | FORGED
        response = endpoint.request(None, "GET", target, headers)
        assert response.code == "AccessDenied"
        request_id = response.headers["x-amz-request-id"] or response.headers["x-amzn-requestid"]
        assert site.gateway.record(request_id)["source_ip"] == endpoint.source


def test_the_host_cannot_name_another_client(site, tenant):
    user = tenant.user({"Action": "*", "Condition": {"IpAddress": {"aws:SourceIp": OFFICE}}})
    response = site.elsewhere.request(user, "GET", "/", {"Host": f"a,for={OFFICE};proto=https"})
    assert response.status == (400 if site.family == "forwarded" else 403)


def test_the_tls_version_is_unknown_unless_it_is_configured(site, tenant):
    def status(version: str) -> int:
        condition = {"NumericLessThan": {"s3:TlsVersion": version}}
        deny = {"Effect": "Deny", "Action": "s3:*", "Condition": condition}
        return site.office.request(tenant.user({"Action": "s3:*"}, deny), "GET", "/").status

    assert (status("1.2"), status("1.3")) == (200 if site.family == "forwarded" else 403, 403)


def test_urls_in_responses_lead_to_the_proxy(site, tenant):
    queue = site.office.client("sqs", tenant.root).create_queue(QueueName=unique("queue"))
    assert queue["QueueUrl"].startswith(f"{site.office.url}/")


def test_a_proxy_must_identify_its_client(site, tenant):
    proxy = Endpoint(site.gateway.url, source=PROXY)
    xff = [("X-Forwarded-For", OFFICE), ("X-Forwarded-Proto", "https")]
    forwarded = [("Forwarded", f"for={OFFICE};proto=https")]
    own, other = (xff, forwarded) if site.family == "x-forwarded" else (forwarded, xff)
    malformed = [(name, f"{value}, unknown") for name, value in own]
    for lines, problem in (other, b"missing"), (own * 2, b"repeated"), (malformed, b"malformed"):
        with contextlib.closing(proxy.connect()) as connection:
            connection.putrequest("GET", "/")
            for line in [*proxy.sign(tenant.root, "GET", "/").items(), *lines]:
                connection.putheader(*line)
            connection.endheaders()
            response = connection.getresponse()
            assert response.status == 400 and problem in response.read()
