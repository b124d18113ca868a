"""Runs a real client against a store and through a gateway, and compares the two runs.

Each module except `harness` is one client. It has the `OPTIONS` that its gateway needs, the
`policy(bucket_arn)` of its user, and a function `run(side)` that performs named steps.
`UNSUPPORTED` lists, by store, the steps that fail on both sides because the store lacks a feature.
"""
