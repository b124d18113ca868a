"""Exceptions of the permission matrix, each with its reason. One that nothing needs fails `permissions.py`."""

TOKEN = "unsigned: the word of an identity provider says who asks"
SECRET = "unsigned: the secret of the instance says who asks"
BEARER = {
    "sts AssumeRoleWithWebIdentity": TOKEN,
    "sts AssumeRoleWithSAML": TOKEN,
    "WorkloadService/GetRoleCredentials": SECRET,
}

# Operations that no policy decides: anybody with a key may call them, or only the root user.
ALLOWED = {
    **BEARER,
    "sts GetCallerIdentity": "AWS: no permissions are required, not even with an explicit deny",
    "StsService/GetCallerIdentity": "the same",
    "SignInService/SetRootPassword": "only the root user: the row shows the refusal",
    "SignInService/CancelRootRecovery": "the same",
    "sts GetSessionToken": "AWS: no permissions are required; policies can't control it",
}

# Operations that those may call who otherwise may call nothing.
STRANGERS = {
    "unsigned": BEARER,
    "deleted key": BEARER,
    "inactive key": BEARER,
    "quarantined": BEARER,
    # Successful calls whose answer tells of this account.
    "other account": {
        **BEARER,
        "sts GetAccessKeyInfo": "AWS: tells the account of any key to whoever may call it",
    },
}

# Where the product is wrong: (operation, pattern of the check) and what would be right. The check
# `row` is about the line in `permissions.txt`, which has the right one.
KNOWN = {}
