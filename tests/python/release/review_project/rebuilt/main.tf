# A separate project, whose policy documents are deferred because they name a new bucket.

provider "aws" {
  region                      = "eu-west-1"
  skip_credentials_validation = true
  skip_metadata_api_check     = true
  skip_requesting_account_id  = true
}

resource "aws_s3_bucket" "data" {
  bucket = "data"
}

resource "aws_iam_user" "this" {
  for_each = toset(["variable", "function"])
  name     = each.key
}

data "aws_iam_policy_document" "own_user" {
  statement {
    actions   = ["s3:ListBucket"]
    resources = [aws_s3_bucket.data.arn]
  }
  statement {
    actions   = ["iam:*"]
    resources = ["arn:aws:iam::*:user/&{aws:username}"]
  }
}

resource "aws_iam_user_policy" "variable" {
  name   = "p"
  user   = aws_iam_user.this["variable"].name
  policy = data.aws_iam_policy_document.own_user.json
}

# The two plans differ on this policy.
resource "aws_iam_user_policy" "function" {
  name   = "p"
  user   = aws_iam_user.this["function"].name
  policy = replace(data.aws_iam_policy_document.own_user.json, "iam:*", "sqs:*")
}
