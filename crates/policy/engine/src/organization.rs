//! An account's position in AWS Organizations.

/// An organization ID and an account's path within it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Organization {
    id: Box<str>,
    /// A single path, stored as a list because the corresponding condition keys are multivalued.
    paths: Vec<String>,
}

impl Organization {
    /// Creates a value from an organization ID and a slash-terminated path, such as
    /// `o-a1b2c3d4e5/r-ab12/ou-ab12-11111111/`.
    pub fn new(id: &str, path: &str) -> Self {
        Self { id: id.into(), paths: vec![path.to_owned()] }
    }

    /// Returns the value of `aws:PrincipalOrgID` or `aws:ResourceOrgID`.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the values of `aws:PrincipalOrgPaths` or `aws:ResourceOrgPaths`.
    pub fn paths(&self) -> &[String] {
        &self.paths
    }
}
