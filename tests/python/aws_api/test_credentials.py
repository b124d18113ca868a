"""Passwords, certificates, SSH keys, service-specific credentials and usage reports."""

import pytest

from support.aws import (
    allow,
    assert_error,
    credential_report,
)


@pytest.fixture
def eve(iam):
    """The ARN of the user `eve`."""
    return iam.create_user(UserName="eve")["User"]["Arn"]


def test_password_policy_and_login_profile(iam, ada):
    assert_error("NoSuchEntity", 404, iam.get_account_password_policy)
    iam.update_account_password_policy(MinimumPasswordLength=12, RequireSymbols=True)
    iam.update_account_password_policy(RequireNumbers=True)
    policy = iam.get_account_password_policy()["PasswordPolicy"]
    assert policy["MinimumPasswordLength"] == 6 and not policy["RequireSymbols"], policy
    message = assert_error(
        "PasswordPolicyViolation",
        400,
        iam.create_login_profile,
        UserName="ada",
        Password="password",
    )
    assert message == "Password should have at least one number", message
    login = iam.create_login_profile(
        UserName="ada", Password="tidew0rd", PasswordResetRequired=True
    )["LoginProfile"]
    assert login["PasswordResetRequired"] and login["UserName"] == "ada", login
    iam.update_login_profile(UserName="ada", PasswordResetRequired=False)
    assert not iam.get_login_profile(UserName="ada")["LoginProfile"]["PasswordResetRequired"]
    iam.delete_login_profile(UserName="ada")
    iam.delete_account_password_policy()


def test_user_changes_own_password(cluster, iam):
    iam.create_user(UserName="tom")
    own = cluster.client_for(
        "iam", iam.create_access_key(UserName="tom")["AccessKey"], path="/read-your-writes"
    )
    passwords = {"OldPassword": "old-Passw0rd", "NewPassword": "new-Passw0rd"}
    assert_error("AccessDenied", 403, own.change_password, **passwords)
    iam.update_account_password_policy(
        AllowUsersToChangePassword=True, PasswordReusePrevention=3, MinimumPasswordLength=8
    )
    assert_error("NoSuchEntity", 404, own.change_password, **passwords)
    iam.create_login_profile(UserName="tom", Password="old-Passw0rd")
    wrong = {"OldPassword": "wrong", "NewPassword": "new-Passw0rd"}
    assert (
        assert_error("AccessDenied", 403, own.change_password, **wrong)
        == "The old password was incorrect."
    )
    assert_error(
        "PasswordPolicyViolation",
        400,
        own.change_password,
        OldPassword="old-Passw0rd",
        NewPassword="short",
    )
    own.change_password(**passwords)
    back = {"OldPassword": "new-Passw0rd", "NewPassword": "old-Passw0rd"}
    assert "last 3 passwords" in assert_error(
        "PasswordPolicyViolation", 400, own.change_password, **back
    )
    assert_error("InvalidUserType", 400, iam.change_password, **back)


def test_credential_report(iam, ada):
    iam.create_login_profile(UserName="ada", Password="correct horse 9 Battery")
    assert_error("ReportNotPresent", 410, iam.get_credential_report)
    assert iam.generate_credential_report()["State"] == "STARTED"
    assert iam.generate_credential_report()["State"] == "COMPLETE"
    rows = credential_report(iam)
    assert rows["<root_account>"]["password_enabled"] == "not_supported"
    assert (
        rows["ada"]["password_enabled"] == "true" and rows["ada"]["access_key_2_active"] == "false"
    )
    assert iam.list_mfa_devices(UserName="ada")["MFADevices"] == []
    text = iam.get_credential_report()["Content"].decode()
    assert "true" in text and "TRUE" not in text and "True" not in text


def test_server_certificate_lifecycle(iam, pki):
    request = dict(
        ServerCertificateName="site",
        Path="/web/",
        CertificateBody=pki.leaf_pem,
        PrivateKey=pki.leaf_key,
        CertificateChain=pki.ca_pem,
    )
    created = iam.upload_server_certificate(**request, Tags=[{"Key": "a", "Value": "1"}])
    metadata = created["ServerCertificateMetadata"]
    assert metadata["Arn"].endswith(":server-certificate/web/site") and metadata[
        "ServerCertificateId"
    ].startswith("ASCA"), created
    assert metadata["Expiration"] > metadata["UploadDate"] and created["Tags"] == [
        {"Key": "a", "Value": "1"}
    ], created
    found = iam.get_server_certificate(ServerCertificateName="SITE")["ServerCertificate"]
    assert (
        found["CertificateBody"] == pki.leaf_pem.strip()
        and found["CertificateChain"] == pki.ca_pem.strip()
    )
    iam.upload_server_certificate(
        ServerCertificateName="curve", CertificateBody=pki.ec_pem, PrivateKey=pki.ec_key
    )
    iam.update_server_certificate(
        ServerCertificateName="site", NewServerCertificateName="place", NewPath="/"
    )
    names = [
        m["ServerCertificateName"]
        for m in iam.list_server_certificates()["ServerCertificateMetadataList"]
    ]
    assert names == ["curve", "place"], names
    iam.tag_server_certificate(ServerCertificateName="place", Tags=[{"Key": "b", "Value": "2"}])
    iam.untag_server_certificate(ServerCertificateName="place", TagKeys=["a"])
    assert iam.list_server_certificate_tags(ServerCertificateName="place")["Tags"] == [
        {"Key": "b", "Value": "2"}
    ]
    for name in names:
        iam.delete_server_certificate(ServerCertificateName=name)


def test_signing_certificate_lifecycle(iam, pki, eve):
    certificate = iam.upload_signing_certificate(UserName="eve", CertificateBody=pki.own_pem)[
        "Certificate"
    ]
    assert certificate["Status"] == "Active" and certificate["UserName"] == "eve", certificate
    one = dict(UserName="eve", CertificateId=certificate["CertificateId"])
    iam.update_signing_certificate(**one, Status="Inactive")
    assert [c["Status"] for c in iam.list_signing_certificates(UserName="eve")["Certificates"]] == [
        "Inactive"
    ]
    assert "must remove referenced objects first" in assert_error(
        "DeleteConflict", 409, iam.delete_user, UserName="eve"
    )
    iam.delete_signing_certificate(**one)


def test_ssh_public_key_lifecycle(iam, pki, eve):
    key = iam.upload_ssh_public_key(UserName="eve", SSHPublicKeyBody=pki.ssh)["SSHPublicKey"]
    assert key["Fingerprint"] == pki.fingerprint and key["SSHPublicKeyId"].startswith("APKA"), (
        key,
        pki.fingerprint,
    )
    one = dict(UserName="eve", SSHPublicKeyId=key["SSHPublicKeyId"])
    pem = iam.get_ssh_public_key(**one, Encoding="PEM")["SSHPublicKey"]["SSHPublicKeyBody"]
    assert pem.strip() == pki.public_pem.strip(), pem
    line = iam.get_ssh_public_key(**one, Encoding="SSH")["SSHPublicKey"]["SSHPublicKeyBody"]
    assert line.split()[:2] == pki.ssh.split()[:2], line
    iam.update_ssh_public_key(**one, Status="Inactive")
    assert [k["Status"] for k in iam.list_ssh_public_keys(UserName="eve")["SSHPublicKeys"]] == [
        "Inactive"
    ]
    # The key follows the user through a rename.
    iam.update_user(UserName="eve", NewUserName="eva")
    iam.get_ssh_public_key(**{**one, "UserName": "eva"}, Encoding="SSH")
    assert_error("NoSuchEntity", 404, iam.get_ssh_public_key, **one, Encoding="SSH")
    iam.update_user(UserName="eva", NewUserName="eve")
    iam.delete_ssh_public_key(**one)


def test_service_specific_credential_lifecycle(iam, eve):
    created = iam.create_service_specific_credential(
        UserName="eve", ServiceName="codecommit.amazonaws.com"
    )["ServiceSpecificCredential"]
    assert (
        created["ServiceUserName"] == "eve-at-000000000001" and len(created["ServicePassword"]) > 30
    ), created
    second = iam.create_service_specific_credential(
        UserName="eve", ServiceName="codecommit.amazonaws.com"
    )["ServiceSpecificCredential"]
    assert second["ServiceUserName"] == "eve+1-at-000000000001", second
    aged = iam.create_service_specific_credential(
        UserName="eve", ServiceName="bedrock.amazonaws.com", CredentialAgeDays=2
    )
    aged = aged["ServiceSpecificCredential"]
    assert (
        round((aged["ExpirationDate"] - aged["CreateDate"]).total_seconds() / 86400) == 2
        and aged["ServiceCredentialSecret"]
    ), aged
    one = dict(UserName="eve", ServiceSpecificCredentialId=created["ServiceSpecificCredentialId"])
    reset = iam.reset_service_specific_credential(**one)["ServiceSpecificCredential"]
    assert reset["ServicePassword"] != created["ServicePassword"], reset
    iam.update_service_specific_credential(**one, Status="Inactive")
    listed = iam.list_service_specific_credentials(
        UserName="eve", ServiceName="codecommit.amazonaws.com"
    )["ServiceSpecificCredentials"]
    assert (
        sorted(c["Status"] for c in listed) == ["Active", "Inactive"]
        and "ServicePassword" not in listed[0]
    ), listed
    assert iam.list_service_specific_credentials(UserName="eve")["IsTruncated"] is False
    listed = iam.list_service_specific_credentials(AllUsers=True)["ServiceSpecificCredentials"]
    assert len(listed) == 3, listed
    for credential in listed:
        iam.delete_service_specific_credential(
            UserName="eve", ServiceSpecificCredentialId=credential["ServiceSpecificCredentialId"]
        )


def test_policies_granting_service_access(iam, eve):
    iam.put_user_policy(
        UserName="eve", PolicyName="own", PolicyDocument=allow("iam:List*", "s3:GetObject")
    )
    granting = iam.list_policies_granting_service_access(Arn=eve, ServiceNamespaces=["iam", "ec2"])[
        "PoliciesGrantingServiceAccess"
    ]
    found = {g["ServiceNamespace"]: [p["PolicyName"] for p in g["Policies"]] for g in granting}
    assert found == {"iam": ["own"], "ec2": []}, granting
