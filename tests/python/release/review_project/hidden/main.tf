# A separate project, whose plan hides grants. It shows the role `dynamic` exactly like `plain`.

provider "aws" {
  region                      = "eu-west-1"
  skip_credentials_validation = true
  skip_metadata_api_check     = true
  skip_requesting_account_id  = true
}

variable "enabled" {
  default = false
}

locals {
  # The queue is new, so this list is unknown.
  optional = aws_sqs_queue.jobs.arn != "" ? [1] : []
  admin = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = "*", Resource = "*" }]
  })
  trust = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Effect    = "Allow"
      Principal = { Service = "lambda.amazonaws.com" }
      Action    = "sts:AssumeRole"
    }]
  })
}

resource "aws_sqs_queue" "jobs" {
  name = "jobs"
}

data "aws_iam_policy_document" "read" {
  statement {
    actions   = ["sqs:ReceiveMessage"]
    resources = [aws_sqs_queue.jobs.arn]
  }
}

# These hide nothing.

resource "aws_iam_role" "plain" {
  name               = "plain"
  assume_role_policy = local.trust
}

resource "aws_iam_role" "disabled" {
  name               = "disabled"
  assume_role_policy = local.trust
  dynamic "inline_policy" {
    for_each = var.enabled ? [1] : []
    content {
      name   = "p"
      policy = local.admin
    }
  }
}

resource "aws_iam_policy" "read" {
  name   = "read"
  policy = data.aws_iam_policy_document.read.json
}

resource "aws_iam_role_policy_attachment" "plain" {
  role       = aws_iam_role.plain.name
  policy_arn = aws_iam_policy.read.arn
}

resource "aws_s3_bucket" "plain" {
  bucket = "plain"
}

resource "aws_iam_user" "this" {
  for_each = toset(["extended", "conditional", "secret"])
  name     = each.key
}

# Each of these hides a grant.

resource "aws_iam_role" "dynamic" {
  name               = "dynamic"
  assume_role_policy = local.trust
  dynamic "inline_policy" {
    for_each = local.optional
    content {
      name   = "p"
      policy = local.admin
    }
  }
}

resource "aws_s3_bucket" "dynamic" {
  bucket = "dynamic"
  dynamic "grant" {
    for_each = local.optional
    content {
      type        = "Group"
      uri         = "http://acs.amazonaws.com/groups/global/AllUsers"
      permissions = ["READ"]
    }
  }
}

resource "aws_launch_template" "dynamic" {
  name = "dynamic"
  dynamic "iam_instance_profile" {
    for_each = local.optional
    content {
      name = "admin"
    }
  }
}

resource "aws_iam_user_policy" "extended" {
  name = "p"
  user = aws_iam_user.this["extended"].name
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = flatten([
      jsondecode(data.aws_iam_policy_document.read.json).Statement,
      { Effect = "Allow", Action = "*", Resource = "*" },
    ])
  })
}

resource "aws_iam_user_policy_attachment" "conditional" {
  user       = aws_iam_user.this["conditional"].name
  policy_arn = aws_iam_policy.read.arn != "" ? "arn:aws:iam::aws:policy/AdministratorAccess" : ""
}

# Terraform drops the mark of this value.
data "aws_iam_policy_document" "secret" {
  statement {
    actions   = ["s3:GetObject"]
    resources = ["*"]
    dynamic "condition" {
      for_each = local.optional
      content {
        test     = "StringEquals"
        variable = "aws:Referer"
        values   = [sensitive("swordfish")]
      }
    }
  }
}

resource "aws_iam_user_policy" "secret" {
  name   = "p"
  user   = aws_iam_user.this["secret"].name
  policy = data.aws_iam_policy_document.secret.json
}
