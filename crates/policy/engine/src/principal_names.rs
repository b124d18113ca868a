//! Rewrites a policy's principals, for example between ARNs (for display) and unique IDs (for
//! evaluation).

use crate::{
    AccountId, PolicyDocument, PrincipalBlock,
    json::{self, Json, Located},
    print,
};

impl PolicyDocument {
    /// Iterates over the `AWS` principals of all statements as written, including duplicates.
    pub fn aws_principals(&self) -> impl Iterator<Item = &str> {
        self.principals_of_type("AWS")
    }

    /// Like [`Self::aws_principals`], for `Service` principals.
    pub fn service_principals(&self) -> impl Iterator<Item = &str> {
        self.principals_of_type("Service")
    }

    fn principals_of_type(&self, wanted: &'static str) -> impl Iterator<Item = &str> {
        let all = self.statements.iter().flat_map(|s| s.principals.listed());
        all.filter(move |(kind, _)| **kind == *wanted).map(|(_, name)| &**name)
    }

    /// Replaces each `AWS` principal for which `rename` returns a name. The source text is not
    /// updated.
    #[must_use]
    pub fn with_renamed_principals<'n>(mut self, rename: impl Fn(&str) -> Option<&'n str>) -> Self {
        for statement in &mut self.statements {
            let (PrincipalBlock::Principal(all) | PrincipalBlock::NotPrincipal(all)) =
                &mut statement.principals
            else {
                continue;
            };
            for (_, name) in all.iter_mut().filter(|(kind, _)| **kind == *"AWS") {
                if let Some(renamed) = rename(name) {
                    *name = renamed.into();
                }
            }
        }
        self
    }
}

/// Returns the policy text with each `AWS` principal replaced if `rename` returns a name for it.
/// Everything else, including whitespace and conditions, is preserved.
pub fn rename_principals(text: &str, rename: impl Fn(&str) -> Option<String>) -> String {
    let Ok(document) = json::parse(text) else { return text.to_owned() };
    let mut renamed = String::with_capacity(text.len());
    let mut offset = 0;
    for principal in principals(document.root()) {
        let name: &str = match principal.value() {
            Json::String(name) => name,
            // An account ID can be written as a number.
            Json::Number(digits) => digits,
            _ => continue,
        };
        let (span, other) = (principal.span(), rename(name));
        if let (Some(other), Some(before)) = (other, text.get(offset..span.start)) {
            renamed.push_str(before);
            renamed.push_str(&print::string(&other));
            offset = span.end;
        }
    }
    renamed.push_str(text.get(offset..).unwrap_or_default());
    renamed
}

/// Returns the policy text with each account ID in a principal replaced by the ARN of the account's
/// root user, as AWS displays it.
pub fn expand_account_principals(text: &str, partition: &str) -> String {
    rename_principals(text, |name| {
        let id: AccountId = name.parse().ok()?;
        Some(format!("arn:{partition}:iam::{id}:root"))
    })
}

/// Iterates over the `AWS` principal nodes in document order.
fn principals<'d, 'a>(root: Option<Located<'d, 'a>>) -> impl Iterator<Item = Located<'d, 'a>> {
    let members = |node: Located<'d, 'a>, keys: &'static [&'static str]| {
        node.children().filter(move |member| keys.contains(&member.key()))
    };
    let statements = root.into_iter().flat_map(move |root| members(root, &["Statement"]));
    let statements = statements.flat_map(Located::one_or_many);
    let elements = statements.flat_map(move |s| members(s, &["Principal", "NotPrincipal"]));
    elements.flat_map(move |element| members(element, &["AWS"])).flat_map(Located::one_or_many)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::PolicyKind;

    const TEXT: &str = r#"{ "Version": "2012-10-17", "Statement": [
  {"Effect":"Allow", "Principal": {"AWS": ["arn:aws:iam::000000000001:user/\u0061da",
    "000000000002"], "Service": "ec2.amazonaws.com"},
   "Action":"sts:AssumeRole",
     "Condition": {"ArnEquals": {"aws:PrincipalArn": "arn:aws:iam::000000000001:user/ada"}}},
  {"Effect":"Deny", "Action":"sts:*", "Principal":{"AWS":"arn:aws:iam::000000000001:user/ada"}}]}"#;

    #[test]
    fn renames_only_principals() {
        let ada = "arn:aws:iam::000000000001:user/ada";
        let to = |name: &'static str| move |known: &str| (known == ada).then(|| name.to_owned());
        assert_eq!(rename_principals(TEXT, |_| None), TEXT);
        let stored = rename_principals(TEXT, to("AIDA1234567890EXAMPLE"));
        let expected = TEXT
            .replace(r#""arn:aws:iam::000000000001:user/\u0061da""#, r#""AIDA1234567890EXAMPLE""#)
            .replace(
                r#""AWS":"arn:aws:iam::000000000001:user/ada""#,
                r#""AWS":"AIDA1234567890EXAMPLE""#,
            );
        assert_eq!(stored, expected);
        let odd = rename_principals(TEXT, to("arn:aws:iam::1:user/\"\\/x"));
        assert!(odd.contains(r#"user/\"\\/x""#), "{odd}");
        assert_eq!(rename_principals("no policy", |_| None), "no policy");

        let document = PolicyDocument::parse(TEXT, PolicyKind::Trust).unwrap();
        assert_eq!(document.aws_principals().collect::<Vec<_>>(), [ada, "000000000002", ada]);
        let renamed = document.with_renamed_principals(|n| (n == ada).then_some("AROAX:session"));
        let names: Vec<_> = renamed.aws_principals().collect();
        assert_eq!(names, ["AROAX:session", "000000000002", "AROAX:session"]);
    }
}
