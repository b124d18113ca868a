# The IAM resource types that main.tf omits. `run` generates the keys and certificates.

resource "aws_iam_user" "builder" {
  name = "builder"
}

resource "aws_iam_group" "builders" {
  name = "builders"
}

resource "aws_iam_role" "builder" {
  name               = "builder"
  assume_role_policy = data.aws_iam_policy_document.trust.json
}

resource "aws_iam_policy_attachment" "builders" {
  name       = "builders"
  policy_arn = aws_iam_policy.reads["reads-3"].arn
  users      = [aws_iam_user.builder.name]
  groups     = [aws_iam_group.builders.name]
  roles      = [aws_iam_role.builder.name]
}

resource "aws_iam_user_policies_exclusive" "builder" {
  user_name    = aws_iam_user.builder.name
  policy_names = []
}

resource "aws_iam_user_policy_attachments_exclusive" "builder" {
  user_name   = aws_iam_user.builder.name
  policy_arns = [aws_iam_policy_attachment.builders.policy_arn]
}

resource "aws_iam_group_policies_exclusive" "builder" {
  group_name   = aws_iam_group.builders.name
  policy_names = []
}

resource "aws_iam_group_policy_attachments_exclusive" "builder" {
  group_name  = aws_iam_group.builders.name
  policy_arns = [aws_iam_policy_attachment.builders.policy_arn]
}

resource "aws_iam_role_policies_exclusive" "builder" {
  role_name    = aws_iam_role.builder.name
  policy_names = []
}

resource "aws_iam_role_policy_attachments_exclusive" "builder" {
  role_name   = aws_iam_role.builder.name
  policy_arns = [aws_iam_policy_attachment.builders.policy_arn]
}

locals {
  status = var.team == "platform" ? "Active" : "Inactive"
}

resource "aws_iam_server_certificate" "site" {
  name              = "site-${var.team}"
  path              = "/web/"
  certificate_body  = file("site.pem")
  certificate_chain = file("authority.pem")
  private_key       = file("site.key")
}

resource "aws_iam_signing_certificate" "builder" {
  user_name        = aws_iam_user.builder.name
  certificate_body = file("site.pem")
  status           = local.status
}

resource "aws_iam_user_ssh_key" "builder" {
  username   = aws_iam_user.builder.name
  encoding   = "SSH"
  public_key = file("ssh.pub")
  status     = local.status
}

resource "aws_iam_service_specific_credential" "builder" {
  user_name    = aws_iam_user.builder.name
  service_name = "codecommit.amazonaws.com"
  status       = local.status
}

resource "aws_iam_virtual_mfa_device" "phones" {
  for_each                = toset(["/", "/office/"])
  virtual_mfa_device_name = "phone"
  path                    = each.key
  tags                    = { team = var.team }
}

resource "aws_iam_service_linked_role" "firewall" {
  aws_service_name = "wafv2.amazonaws.com"
}

resource "aws_iam_service_linked_role" "scaling" {
  aws_service_name = "autoscaling.amazonaws.com"
  custom_suffix    = "blue"
  description      = "Scales for ${var.team}"
  tags             = { team = var.team }
}

resource "aws_iam_openid_connect_provider" "last_slash" {
  url            = "https://example.eu.auth0.com/"
  client_id_list = [var.team]
}

resource "aws_iam_organizations_features" "root" {
  enabled_features = ["RootCredentialsManagement", "RootSessions"]
  depends_on       = [aws_organizations_organization.this]
}

resource "aws_iam_outbound_web_identity_federation" "issuer" {}

resource "aws_iam_security_token_service_preferences" "tokens" {
  global_endpoint_token_version = "v2Token"
}
