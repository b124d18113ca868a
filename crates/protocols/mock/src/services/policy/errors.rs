//! Converts the registry's reason for rejecting a policy to the error that AWS would return.

use tidegate_gateway_protocol::Error;

use crate::services::{Request, invalid};

/// The start of the registry's message for a principal that is malformed or does not exist.
const INVALID_PRINCIPAL: &str = "Invalid principal in policy";

/// AWS's wording for some of the registry's messages.
struct Summary {
    service: &'static str,
    /// The start of the registry's message. An empty one matches all.
    prefix: &'static str,
    /// AWS's message. If it ends with a colon, AWS appends the details too.
    text: &'static str,
}

/// The first match applies.
const ERROR_SUMMARIES: [Summary; 9] = [
    Summary {
        service: "dynamodb",
        prefix: INVALID_PRINCIPAL,
        text: "One or more parameter values were invalid: Invalid principal in policy document",
    },
    Summary {
        service: "dynamodb",
        prefix: "",
        text: "One or more parameter values were invalid: Invalid policy document:",
    },
    Summary {
        service: "kms",
        prefix: INVALID_PRINCIPAL,
        text: "Policy contains a statement with one or more invalid principals.",
    },
    Summary {
        service: "lambda",
        prefix: INVALID_PRINCIPAL,
        text: "The provided principal was invalid. Please check the principal and try again.",
    },
    Summary {
        service: "secretsmanager",
        prefix: INVALID_PRINCIPAL,
        text: "This resource policy contains an unsupported principal.",
    },
    Summary {
        service: "sns",
        prefix: INVALID_PRINCIPAL,
        text: "Invalid parameter: Policy Error: PrincipalNotFound",
    },
    Summary {
        service: "sns",
        prefix: "Policy has invalid action",
        text: "Invalid parameter: Policy statement action out of service scope!",
    },
    Summary { service: "sns", prefix: "", text: "Invalid parameter: Policy Error:" },
    Summary { service: "sqs", prefix: "", text: "Invalid value for the parameter Policy." },
];

impl Request {
    /// Returns the service's error for a policy that is invalid or exceeds a limit. It starts with
    /// AWS's wording, on which clients such as Terraform retry, and ends with `details`.
    pub fn policy_error(&self, details: &str) -> Error {
        let service = self.service();
        if service == "sqs" && details.starts_with("Value ") {
            return Error::service(400, "InvalidParameterValue", details);
        }

        let summary = ERROR_SUMMARIES
            .iter()
            .find(|summary| summary.service == service && details.starts_with(summary.prefix));
        let (message, hint) = match summary {
            Some(Summary { text, .. }) if text.ends_with(':') => (format!("{text} {details}"), ""),
            Some(summary) => (summary.text.to_owned(), details),
            None => (details.to_owned(), ""),
        };
        let code = match service {
            "kms" | "secretsmanager" => "MalformedPolicyDocumentException",
            "lambda" => "InvalidParameterValueException",
            "sqs" => "InvalidAttributeValue",
            "ssm" => "MalformedResourcePolicyDocumentException",
            _ => return invalid(message).with_hint(hint),
        };
        Error::service(400, code, message).with_hint(hint)
    }
}
