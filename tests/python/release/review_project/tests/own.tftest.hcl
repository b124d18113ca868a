run "apply" {
  plan_options {
    target = [terraform_data.marker]
  }
}
