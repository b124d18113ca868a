apiVersion: v2
name: tidegate
description: Self-hosted, AWS-compatible IAM and STS
type: application
# `cargo xtask dist` sets both versions to that of the workspace.
version: 0.2.0
appVersion: 0.2.0
kubeVersion: ">=1.27.0-0"
