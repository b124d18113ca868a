# An organization with units, accounts, both policy types and a delegated administrator, and the
# data sources that read them. Extends main.tf.

resource "aws_organizations_organization" "this" {
  aws_service_access_principals = ["iam.amazonaws.com"]
  enabled_policy_types          = ["SERVICE_CONTROL_POLICY", "RESOURCE_CONTROL_POLICY"]
}

locals {
  root = aws_organizations_organization.this.roots[0].id
}

resource "aws_organizations_organizational_unit" "workloads" {
  name      = "Workloads"
  parent_id = local.root
  tags      = { (var.team) = "owner" }
}

resource "aws_organizations_organizational_unit" "team" {
  name      = var.team
  parent_id = aws_organizations_organizational_unit.workloads.id
}

# An update moves this account, and destroying it removes it from the organization.
resource "aws_organizations_account" "shop" {
  name      = "shop"
  email     = "shop@example.com"
  parent_id = var.team == "platform" ? aws_organizations_organizational_unit.team.id : local.root
  tags      = { team = var.team }
}

resource "aws_organizations_account" "audit" {
  name              = "audit"
  email             = "audit@example.com"
  parent_id         = aws_organizations_organizational_unit.workloads.id
  role_name         = "Administrator"
  close_on_deletion = true
}

resource "aws_organizations_policy" "no_users" {
  name        = "NoUsers"
  description = "Owned by ${var.team}"
  content = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Sid = var.team, Effect = "Deny", Action = "iam:CreateUser", Resource = "*" }]
  })
  depends_on = [aws_organizations_organization.this]
}

resource "aws_organizations_policy" "perimeter" {
  name = "Perimeter"
  type = "RESOURCE_CONTROL_POLICY"
  content = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Effect    = "Deny"
      Principal = "*"
      Action    = "s3:*"
      Resource  = "*"
      Condition = {
        StringNotEquals = { "aws:PrincipalOrgID" = aws_organizations_organization.this.id }
      }
    }]
  })
}

resource "aws_organizations_policy_attachment" "no_users" {
  for_each = {
    unit    = aws_organizations_organizational_unit.workloads.id
    account = aws_organizations_account.shop.id
  }
  policy_id = aws_organizations_policy.no_users.id
  target_id = each.value
}

resource "aws_organizations_policy_attachment" "perimeter" {
  policy_id = aws_organizations_policy.perimeter.id
  target_id = local.root
}

resource "aws_organizations_delegated_administrator" "iam" {
  account_id        = aws_organizations_account.audit.id
  service_principal = "iam.amazonaws.com"
}

data "aws_organizations_organization" "this" {
  depends_on = [aws_organizations_organization.this]
}

data "aws_organizations_organizational_unit_descendant_accounts" "all" {
  parent_id  = local.root
  depends_on = [aws_organizations_account.shop, aws_organizations_account.audit]
  lifecycle {
    postcondition {
      condition     = length(self.accounts) == 3
      error_message = "Expected the management account and two members."
    }
  }
}

data "aws_organizations_policies_for_target" "shop" {
  target_id = aws_organizations_policy_attachment.no_users["account"].target_id
  filter    = "SERVICE_CONTROL_POLICY"
  lifecycle {
    postcondition {
      condition     = length(self.ids) == 2
      error_message = "Expected FullAWSAccess and NoUsers."
    }
  }
}

data "aws_organizations_policy" "perimeter" {
  policy_id = aws_organizations_policy.perimeter.id
}

data "aws_organizations_delegated_services" "audit" {
  account_id = aws_organizations_delegated_administrator.iam.account_id
}

data "aws_organizations_resource_tags" "shop" {
  resource_id = aws_organizations_account.shop.id
}
