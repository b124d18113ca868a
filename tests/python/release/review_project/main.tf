# The project of test_review_terraform.py. It plans without calling AWS.

provider "aws" {
  region                      = "eu-west-1"
  skip_credentials_validation = true
  skip_metadata_api_check     = true
  skip_requesting_account_id  = true
}

# The statements that each worker has in addition to reading its queue.
variable "workers" {
  type = map(list(map(string)))
}

module "worker" {
  source     = "./worker"
  for_each   = var.workers
  name       = each.key
  statements = each.value
}

# The remaining resources exist. Only the tag is new, which defers the document.
resource "aws_sns_topic" "alerts" {
  name = "alerts"
  tags = { team = "operations" }
}

data "aws_iam_policy_document" "alerts" {
  statement {
    actions   = ["sns:Subscribe"]
    resources = [aws_sns_topic.alerts.arn]
    principals {
      type        = "AWS"
      identifiers = ["arn:aws:iam::999999999999:root"]
    }
  }
}

resource "aws_sns_topic_policy" "alerts" {
  arn    = aws_sns_topic.alerts.arn
  policy = data.aws_iam_policy_document.alerts.json
}

# Leaves a file behind if the project's own test runs.
resource "terraform_data" "marker" {
  provisioner "local-exec" {
    command = "touch \"$MARKER\""
  }
}
