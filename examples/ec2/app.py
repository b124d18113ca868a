"""Prints the latest report. boto3 gets its credentials from the instance metadata service."""

import boto3

report = boto3.client("s3").get_object(Bucket="blue-reports", Key="latest.txt")
print(report["Body"].read().decode())
