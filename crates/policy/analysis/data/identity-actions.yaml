# Classifies the actions of iam, sts, organizations, sso, sso-directory, identitystore and tidegate
# that neither read nor are a step. The first entry that matches an action applies. An action that
# no entry matches makes a result unknown in every account, so a new action fails closed.
#
# `reach` names the accounts in which an action may lead further; see `Reach`. A pattern matches
# only the actions described above, and must not be used for harmless ones. `reason` is shown to
# users after "which".

- reach: names
  reason: changes or frees a name that policies can match
  actions: [
    iam:UpdateUser, iam:UpdateGroup, iam:DeleteUser, iam:DeleteGroup, iam:DeleteRole,
    iam:DeletePolicy,
  ]

- reach: harmless
  reason: removes access, or something that grants none
  actions: [
    iam:DeleteCloudFrontPublicKey, iam:DeleteSSHPublicKey, iam:DeleteServerCertificate,
    iam:DeleteServiceLinkedRole, iam:DeleteServiceSpecificCredential, iam:DeleteSigningCertificate,
    iam:DisableOrganizationsRootCredentialsManagement, iam:DisableOrganizationsRootSessions,
    iam:DisableOutboundWebIdentityFederation, iam:RejectDelegationRequest,
    iam:RemoveClientIDFromOpenIDConnectProvider, organizations:CancelHandshake,
    organizations:CloseAccount, organizations:DeclineHandshake, organizations:DeleteOrganization,
    organizations:DeleteOrganizationalUnit, organizations:DeletePolicy,
    organizations:DeleteResourcePolicy, organizations:DeregisterDelegatedAdministrator,
    sso:DeleteAccountAssignment, sso-directory:DisableUser, tidegate:DeleteSignInProvider,
    tidegate:DeregisterInstance, tidegate:DisableUser, tidegate:Quarantine, tidegate:RevokeSessions,
    tidegate:RevokeSessionsBefore,
  ]

- reach: harmless
  reason: changes a setting or record that grants no permission by itself
  actions: [
    iam:CreateAccountAlias, iam:DeleteAccountAlias, iam:DeleteAccountPasswordPolicy,
    iam:EnableOrganizationsRootCredentialsManagement, iam:EnableOrganizationsRootSessions,
    iam:EnableOutboundWebIdentityFederation, iam:SetSTSRegionalEndpointStatus,
    iam:SetSecurityTokenServicePreferences, iam:TagServerCertificate, iam:UntagServerCertificate,
    iam:UpdateAccountName, iam:UpdateAccountPasswordPolicy, iam:UpdateRole,
    iam:UpdateRoleDescription, iam:UpdateServerCertificate, iam:UploadServerCertificate,
    organizations:CreateOrganization, organizations:CreateOrganizationalUnit,
    organizations:CreatePolicy, organizations:UpdateOrganizationalUnit,
    sts:DecodeAuthorizationMessage, tidegate:AssignAccessReviewItems, tidegate:CancelAccessReview,
    tidegate:CreateSink, tidegate:DecideAccessReviewItems, tidegate:DeleteServiceDefinition,
    tidegate:DeleteSink, tidegate:PutAccessReviewSchedule, tidegate:PutServiceDefinition,
    tidegate:SignOffAccessReview, tidegate:StartAccessReview,
  ]

- reach: harmless
  reason: at most meets a requirement that a conditional step assumes to be met
  actions: [
    iam:CreateInstanceProfile, iam:DeleteInstanceProfile, iam:DeleteVirtualMFADevice,
    iam:RemoveRoleFromInstanceProfile, iam:ResyncMFADevice, iam:TagInstanceProfile,
    iam:TagMFADevice, iam:UntagInstanceProfile, iam:UntagMFADevice, tidegate:CreateControlException,
    tidegate:DeleteControlException, tidegate:DeleteHardwareToken, tidegate:EnableUser,
    tidegate:ImportHardwareToken, tidegate:LiftQuarantine, tidegate:PutSignInProvider,
    tidegate:SetControls, tidegate:SetUserMfaRequirement, tidegate:UnlockUser,
    tidegate:UpdateUserStatus,
  ]

- reach: harmless
  reason: is of use only with the credentials of the user or root user that it affects
  actions: [
    iam:ChangePassword, iam:UpdateAccessKey, iam:UpdateAccountEmailAddress,
    iam:UpdateCloudFrontPublicKey, iam:UploadCloudFrontPublicKey,
  ]

- reach: harmless
  reason: yields credentials for one service, which cannot call IAM or STS
  actions: [
    iam:CreateServiceSpecificCredential, iam:ResetServiceSpecificCredential, iam:UpdateSSHPublicKey,
    iam:UpdateServiceSpecificCredential, iam:UpdateSigningCertificate, iam:UploadSSHPublicKey,
    iam:UploadSigningCertificate,
  ]

- reach: harmless
  reason: passes on only the identity or permissions of a principal that agrees to it
  actions: [
    iam:AcceptDelegationRequest, iam:AssociateDelegationRequest, iam:CreateDelegationRequest,
    iam:SendDelegationToken, sts:GetDelegatedAccessToken, sts:GetWebIdentityToken, sts:SetContext,
    sts:TagGetWebIdentityToken,
  ]

- reach: harmless
  reason: creates a role that only AWS can assume or edit
  actions: [iam:CreateServiceLinkedRole]

- reach: provider_tags
  reason: can meet a condition for taking over an identity provider
  actions: [iam:Tag*Provider, iam:Untag*Provider]

- reach: root_access
  reason: yields a root session in a member account
  actions: [sts:AssumeRoot]

- reach: identity_center
  reason: can change the access that IAM Identity Center grants
  actions: [sso:CreateAccountAssignment, sso:*, sso-directory:*, identitystore:*]

- reach: stack_sets
  reason: can deploy roles with StackSets
  actions: [
    cloudformation:CreateStackInstances, cloudformation:CreateStackSet,
    cloudformation:UpdateStackInstances, cloudformation:UpdateStackSet,
  ]

- reach: member
  reason: removes the SCPs and RCPs that are in the way
  actions: [organizations:LeaveOrganization]

- reach: management
  reason: can change the organization's accounts, policies or delegated administrators
  actions: [
    organizations:CreateAccount, organizations:DetachPolicy, organizations:*,
    account:AcceptPrimaryEmailUpdate, account:StartPrimaryEmailUpdate,
  ]

- reach: operator
  reason: acts on the cluster or on any of its accounts
  actions: [
    tidegate:ImportAccessKey, tidegate:ActivateResource, tidegate:AddGroup,
    tidegate:AddOrganizationMember, tidegate:AdoptResource, tidegate:BypassClientSignature,
    tidegate:ChangeVoters, tidegate:ChooseAccountId, tidegate:ClaimResource,
    tidegate:ConfigureLinkModel, tidegate:ConfirmResourceClaim, tidegate:CreateAccount,
    tidegate:CreateBackup, tidegate:CreateJoinToken, tidegate:DeleteAccount,
    tidegate:DeleteResourcePolicy, tidegate:DrainNode, tidegate:EvictNode, tidegate:MigrateAccount,
    tidegate:OverrideDenials, tidegate:PutCorsConfiguration, tidegate:PutPublicAccessBlock,
    tidegate:PutResourcePolicy, tidegate:RecoverCluster, tidegate:RegisterNode,
    tidegate:ReleaseResource, tidegate:RemoveNode, tidegate:RemoveOrganizationMember,
    tidegate:ReopenAccount, tidegate:ResetGroupTime, tidegate:ResumeSinks, tidegate:RetireNode,
    tidegate:SetClock, tidegate:SetControlMinimum, tidegate:SetIssuing, tidegate:SetQuota,
    tidegate:SetSpare, tidegate:TransferLeader,
  ]
