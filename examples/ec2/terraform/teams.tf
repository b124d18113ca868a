# One policy serves both teams: it compares the instance's tag with the caller's.

data "aws_iam_policy_document" "own_instances" {
  # Describe actions cannot be limited to some resources.
  statement {
    actions   = ["ec2:DescribeInstances"]
    resources = ["*"]
  }

  statement {
    actions   = ["ec2:StartInstances", "ec2:StopInstances", "ec2:CreateTags"]
    resources = ["arn:aws:ec2:*:*:instance/*"]
    condition {
      test     = "StringEquals"
      variable = "aws:ResourceTag/team"
      values   = ["&{aws:PrincipalTag/team}"]
    }
  }

  # The tag grants access, so no team may change it. Condition keys ignore case.
  statement {
    effect    = "Deny"
    actions   = ["ec2:CreateTags"]
    resources = ["*"]
    condition {
      test     = "ForAnyValue:StringEqualsIgnoreCase"
      variable = "aws:TagKeys"
      values   = ["team"]
    }
  }
}

resource "aws_iam_policy" "own_instances" {
  name   = "own-instances"
  policy = data.aws_iam_policy_document.own_instances.json
}

resource "aws_iam_user" "team" {
  for_each = local.teams
  name     = each.key
  tags     = { team = each.key }
}

resource "aws_iam_user_policy_attachment" "team" {
  for_each   = aws_iam_user.team
  user       = each.value.name
  policy_arn = aws_iam_policy.own_instances.arn
}
