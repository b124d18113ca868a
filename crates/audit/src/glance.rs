//! The parts of an event that the index and the alarms read, borrowed from its encoding.

use crate::{
    BadBlock, Event, Identity, alarms,
    event::RESOURCES_MAX,
    fields::{self, Field, put_bytes, put_number, tag},
};

/// A borrowed [`Identity`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields are those of `Identity`")]
pub struct Who<'a> {
    pub kind: &'a str,
    pub principal_id: &'a str,
    pub arn: &'a str,
    pub account: u64,
    pub access_key: &'a str,
    pub name: &'a str,
    pub issuer_arn: &'a str,
    pub issuer_id: &'a str,
    pub issued: u64,
    pub has_mfa: bool,
    pub source_identity: &'a str,
    pub provider: &'a str,
}

impl Identity {
    /// Borrows it.
    pub fn who(&self) -> Who<'_> {
        Who {
            kind: &self.kind,
            principal_id: &self.principal_id,
            arn: &self.arn,
            account: self.account,
            access_key: &self.access_key,
            name: &self.name,
            issuer_arn: &self.issuer_arn,
            issuer_id: &self.issuer_id,
            issued: self.issued,
            has_mfa: self.has_mfa,
            source_identity: &self.source_identity,
            provider: &self.provider,
        }
    }
}

impl<'a> Who<'a> {
    /// Copies it.
    pub fn identity(&self) -> Identity {
        Identity {
            kind: self.kind.to_owned(),
            principal_id: self.principal_id.to_owned(),
            arn: self.arn.to_owned(),
            account: self.account,
            access_key: self.access_key.to_owned(),
            name: self.name.to_owned(),
            issuer_arn: self.issuer_arn.to_owned(),
            issuer_id: self.issuer_id.to_owned(),
            issued: self.issued,
            has_mfa: self.has_mfa,
            source_identity: self.source_identity.to_owned(),
            provider: self.provider.to_owned(),
        }
    }

    /// The id under which budgets and alarms count the caller. All sessions of a role have one.
    pub fn principal(&self) -> &'a str {
        if self.issuer_id.is_empty() { self.principal_id } else { self.issuer_id }
    }

    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        put_bytes(out, 1, self.kind.as_bytes());
        put_bytes(out, 2, self.principal_id.as_bytes());
        put_bytes(out, 3, self.arn.as_bytes());
        put_number(out, 4, self.account);
        put_bytes(out, 5, self.access_key.as_bytes());
        put_bytes(out, 6, self.name.as_bytes());
        put_bytes(out, 7, self.issuer_arn.as_bytes());
        put_bytes(out, 8, self.issuer_id.as_bytes());
        put_number(out, 9, self.issued);
        put_number(out, 10, self.has_mfa.into());
        put_bytes(out, 11, self.source_identity.as_bytes());
        put_bytes(out, 12, self.provider.as_bytes());
    }

    pub(crate) fn merge(&mut self, mut rest: &'a [u8]) -> Option<()> {
        while !rest.is_empty() {
            let (tag, field) = fields::next(&mut rest)?;
            match tag {
                1 => self.kind = field.text()?,
                2 => self.principal_id = field.text()?,
                3 => self.arn = field.text()?,
                4 => self.account = field.number()?,
                5 => self.access_key = field.text()?,
                6 => self.name = field.text()?,
                7 => self.issuer_arn = field.text()?,
                8 => self.issuer_id = field.text()?,
                9 => self.issued = field.number()?,
                10 => self.has_mfa = field.flag()?,
                11 => self.source_identity = field.text()?,
                12 => self.provider = field.text()?,
                _ => {}
            }
        }
        Some(())
    }
}

/// The parts of an [`Event`] that the index and the alarms read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Glance<'a> {
    pub(crate) id: &'a [u8],
    pub(crate) time: u64,
    pub(crate) account: u64,
    pub(crate) service: &'a str,
    pub(crate) name: &'a str,
    /// The caller.
    pub who: Who<'a>,
    pub(crate) address: &'a str,
    pub(crate) error_code: &'a str,
    resources: ([&'a str; RESOURCES_MAX], usize),
    pub(crate) administrator: Option<&'a str>,
    pub(crate) new_network: Option<&'a str>,
    pub(crate) tried_name: Option<&'a str>,
    /// The fact [`alarms::QUIET`].
    pub quiet_days: Option<&'a str>,
    pub(crate) read_only: bool,
    pub(crate) is_data: bool,
    pub(crate) is_report: bool,
    /// The other account of a call across accounts; 0: none.
    pub shared_with: u64,
}

/// Checks a text that nobody reads here.
#[inline]
fn skip_text(field: Field<'_>) -> Option<()> {
    (field.bytes()?.is_ascii() || field.text().is_some()).then_some(())
}

/// The first two fields of a message whose first `texts` fields are all texts.
#[inline]
pub(crate) fn pair(mut rest: &[u8], texts: u32) -> Option<(&[u8], &[u8])> {
    let mut pair = (&[][..], &[][..]);
    while !rest.is_empty() {
        let (tag, field) = fields::next(&mut rest)?;
        if tag <= texts {
            skip_text(field)?;
        }
        match tag {
            1 => pair.0 = field.bytes()?,
            2 => pair.1 = field.bytes()?,
            _ => {}
        }
    }
    Some(pair)
}

impl<'a> Glance<'a> {
    /// Reads an encoded event. If this succeeds, decoding it does.
    ///
    /// # Errors
    /// It is malformed, or has too many resources or permissions.
    pub fn read(encoded: &'a [u8]) -> Result<Self, BadBlock> {
        let mut glance = Self::default();
        glance.merge(encoded).ok_or(BadBlock)?;
        Ok(glance)
    }

    fn merge(&mut self, mut rest: &'a [u8]) -> Option<()> {
        let mut checks = 0;
        while !rest.is_empty() {
            let (tag, field) = fields::next(&mut rest)?;
            match tag {
                tag::ID => self.id = field.bytes()?,
                tag::TIME => self.time = field.number()?,
                tag::ACCOUNT => self.account = field.number()?,
                tag::SERVICE => self.service = field.text()?,
                tag::NAME => self.name = field.text()?,
                tag::IDENTITY => self.who.merge(field.bytes()?)?,
                tag::ADDRESS => self.address = field.text()?,
                tag::ERROR_CODE => self.error_code = field.text()?,
                tag::RESOURCES => self.add_resource(field.text()?)?,
                tag::CHECKS => checks += pair(field.bytes()?, 5).map(|_| 1)?,
                tag::FACTS => {
                    let (name, value) = pair(field.bytes()?, 2)?;
                    if let Some(fact) = self.fact(name) {
                        *fact = str::from_utf8(value).ok();
                    }
                }
                tag::READ_ONLY => self.read_only = field.flag()?,
                tag::IS_DATA => self.is_data = field.flag()?,
                tag::IS_REPORT => self.is_report = field.flag()?,
                tag::SHARED_WITH => self.shared_with = field.number()?,
                tag::SHARED_ID => field.bytes().map(drop)?,
                tag::REGION
                | tag::USER_AGENT
                | tag::REQUEST
                | tag::RESPONSE
                | tag::ERROR_MESSAGE
                | tag::REQUEST_ID
                | tag::TLS
                | tag::HOST => skip_text(field)?,
                _ => {}
            }
        }
        (checks <= RESOURCES_MAX).then_some(())
    }

    fn add_resource(&mut self, arn: &'a str) -> Option<()> {
        let (all, count) = &mut self.resources;
        *all.get_mut(*count)? = arn;
        *count += 1;
        Some(())
    }

    fn fact(&mut self, name: &[u8]) -> Option<&mut Option<&'a str>> {
        let facts = [
            (alarms::ADMINISTRATOR, &mut self.administrator),
            (alarms::NEW_NETWORK, &mut self.new_network),
            (alarms::TRIED_NAME, &mut self.tried_name),
            (alarms::QUIET, &mut self.quiet_days),
        ];
        facts.into_iter().find(|(known, _)| known.as_bytes() == name).map(|(_, fact)| fact)
    }

    pub(crate) fn resources(&self) -> &[&'a str] {
        self.resources.0.get(..self.resources.1).unwrap_or_default()
    }

    pub(crate) fn is_denied(&self) -> bool {
        self.error_code == Event::DENIED
    }
}

impl Event {
    /// Borrows the parts that the index and the alarms read.
    pub fn glance(&self) -> Glance<'_> {
        let mut glance = Glance {
            id: &self.id,
            time: self.time,
            account: self.account,
            service: &self.service,
            name: &self.name,
            who: self.identity.who(),
            address: &self.address,
            error_code: &self.error_code,
            read_only: self.read_only,
            is_data: self.is_data,
            is_report: self.is_report,
            shared_with: self.shared_with,
            ..Glance::default()
        };
        for arn in &self.resources {
            glance.add_resource(arn);
        }
        for (name, value) in &self.facts {
            if let Some(fact) = glance.fact(name.as_bytes()) {
                *fact = Some(value);
            }
        }
        glance
    }
}
