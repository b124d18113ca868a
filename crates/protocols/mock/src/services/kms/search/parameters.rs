//! The uses of KMS keys by SSM's `SecureString` parameters.
//!
//! Each version of a parameter can have another key, which only the parameter's history shows.

use bytes::Bytes;
use serde_json::{Value as Json, json};
use tidegate_gateway_protocol::{
    Error,
    s3::kms::{DECRYPT, GENERATE_DATA_KEY, lookup_failed},
};

use super::{Actions, KeySearch, Task, is_set};
use crate::services::{
    Request,
    kms::{field, items},
    names,
    request::json_call,
    value::add_token,
};

/// The size of the largest value of a standard parameter.
const STANDARD_VALUE_BYTES: usize = 4096;

/// The look-up of one page of a parameter's history.
#[derive(Debug)]
pub(super) struct HistoryPage<'a> {
    name: String,
    arn: String,
    /// `None` for the first page.
    token: Option<String>,
    purpose: Purpose<'a>,
}

/// The reason why a history is read.
#[derive(Debug)]
enum Purpose<'a> {
    /// Reading the version with this number.
    Read(Option<u64>),
    /// This `PutParameter` request, which inherits settings from the latest version.
    Overwrite(&'a Request),
}

impl HistoryPage<'_> {
    pub(super) fn request(&self) -> Result<http::Request<Bytes>, Error> {
        let mut body = json!({ "Name": self.name });
        add_token(&mut body, "NextToken", self.token.as_deref());
        json_call("ssm", "GetParameterHistory", &body)
    }
}

impl<'a> KeySearch<'a> {
    fn add_parameter(&mut self, key: Option<&str>, actions: Actions, arn: &str) {
        self.add(key, actions, &[("PARAMETER_ARN", arn)]);
    }

    /// Adds the key of a `PutParameter` request, or a task that finds it.
    pub(super) fn put_parameter(&mut self, request: &'a Request, arn: &str) -> Result<(), Error> {
        if !is_set(request, "Overwrite")? {
            return self.write_version(request, arn, &Json::Null);
        }
        self.tasks.push(Task::History(HistoryPage {
            name: request.body.required("Name")?.text()?.to_owned(),
            arn: arn.to_owned(),
            token: None,
            purpose: Purpose::Overwrite(request),
        }));
        Ok(())
    }

    /// Adds the key of each encrypted parameter in a response, or a task that finds it.
    pub(super) fn read_parameters(
        &mut self,
        request: &Request,
        response: &Json,
    ) -> Result<(), Error> {
        for parameter in items(response, "/Parameters").iter().chain(response.get("Parameter")) {
            if field(parameter, "/Type") != Some("SecureString") {
                continue;
            }

            let name = field(parameter, "/Name").ok_or_else(lookup_failed)?.to_owned();
            let resource = format!("parameter/{}", name.trim_start_matches('/'));
            let arn = names::arn(self.scope, "ssm", &resource);
            if request.operation() == "GetParameterHistory" {
                self.add_parameter(field(parameter, "/KeyId"), DECRYPT, &arn);
            } else {
                let purpose = Purpose::Read(version_of(parameter));
                self.tasks.push(Task::History(HistoryPage { name, arn, token: None, purpose }));
            }
        }
        Ok(())
    }

    /// Adds the key if a page has the wanted version, and otherwise a task for the next page.
    pub(super) fn read_history(
        &mut self,
        page: HistoryPage<'a>,
        response: &Json,
    ) -> Result<(), Error> {
        let versions = items(response, "/Parameters");
        if let Purpose::Read(number) = page.purpose
            && let Some(version) = versions.iter().find(|version| version_of(version) == number)
        {
            self.add_parameter(field(version, "/KeyId"), DECRYPT, &page.arn);
            return Ok(());
        }
        if let Some(token) = field(response, "/NextToken") {
            self.tasks.push(Task::History(HistoryPage { token: Some(token.to_owned()), ..page }));
            return Ok(());
        }

        match page.purpose {
            Purpose::Read(_) => Err(lookup_failed()),
            Purpose::Overwrite(request) => {
                self.write_version(request, &page.arn, versions.last().unwrap_or(&Json::Null))
            }
        }
    }

    /// Adds the key of a new version. moto takes missing settings from the `previous` one.
    fn write_version(
        &mut self,
        request: &Request,
        arn: &str,
        previous: &Json,
    ) -> Result<(), Error> {
        let setting = |name: &str| -> Result<_, Error> {
            let requested = request.text(name)?.filter(|text| !text.is_empty());
            Ok(requested.or(previous.get(name).and_then(Json::as_str)))
        };
        if setting("Type")? != Some("SecureString") {
            return Ok(());
        }

        let is_advanced = match setting("Tier")? {
            Some("Intelligent-Tiering") => {
                request.text("Value")?.is_some_and(|value| value.len() > STANDARD_VALUE_BYTES)
                    || request.member("Policies")?.is_some()
            }
            tier => tier == Some("Advanced"),
        };
        let actions = if is_advanced { GENERATE_DATA_KEY } else { &["kms:Encrypt"] };
        self.add_parameter(setting("KeyId")?, actions, arn);
        Ok(())
    }
}

fn version_of(parameter: &Json) -> Option<u64> {
    parameter.get("Version")?.as_u64()
}
