# A separate project, in which `depends_on` defers all data sources of a module.

provider "aws" {
  region                      = "eu-west-1"
  skip_credentials_validation = true
  skip_metadata_api_check     = true
  skip_requesting_account_id  = true
}

resource "aws_subnet" "main" {
  vpc_id     = "vpc-12345678"
  cidr_block = "10.0.0.0/24"
}

resource "terraform_data" "ready" {}

module "service" {
  source     = "./service"
  subnet_id  = aws_subnet.main.id
  depends_on = [aws_subnet.main, terraform_data.ready]
}
