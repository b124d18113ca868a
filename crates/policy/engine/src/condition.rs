//! Compiled conditions. Policy values are converted to the operator's type at compile time.

use tidegate_base::parse_date;

use crate::{
    Operator, Request, TagKeyCase, base64,
    document::ConditionEntry,
    global_keys,
    injected_bugs::{Bug, bug},
    key::{Key, Values},
    network::{Network, parse_address, parse_zero_padded},
    operator::{Comparison, Order, Qualifier},
    rules::Rules,
    template::{SubjectDelimiters, Template},
    truth::Truth,
    wildcard::is_arn,
};

/// Up to this many policy values are searched linearly.
const LINEAR_SCAN_MAX: usize = 16;

/// A compiled condition.
#[derive(Clone, Debug)]
pub struct Condition {
    pub(crate) operator: Operator,
    /// The condition key.
    pub key: Key,
    pub(crate) expected: PolicyValues,
    /// The policy values under [`Rules::Strict`], if they differ.
    strict: Option<Box<PolicyValues>>,
    pub(crate) delimiters: SubjectDelimiters,
    /// Whether the result can depend on the [`Rules`] in use.
    depends_on_rules: bool,
    /// The cost of comparing one request value with all policy values, excluding wildcard matching.
    steps_per_value: usize,
    /// The result of [`PolicyValues::sorted_literals`].
    sorted_literals: Box<[usize]>,
}

/// The policy values, parsed as the operator's type.
#[derive(Clone, Debug)]
pub(crate) enum PolicyValues {
    Equals(Box<[Template]>),
    EqualsIgnoringCase(Box<[Template]>),
    Like(Box<[Template]>),
    Arn(Box<[Template]>),
    Number(Order, ParsedValues<f64>),
    Date(Order, ParsedValues<i64>),
    Bool(ParsedValues<bool>),
    Binary(ParsedValues<Box<[u8]>>),
    Address(ParsedValues<Network>),
    Absent(ParsedValues<bool>),
}

/// The policy values that parsed, and whether any did not.
#[derive(Clone, Debug)]
pub(crate) struct ParsedValues<T> {
    pub(crate) values: Box<[T]>,
    pub(crate) has_invalid: bool,
}

impl<T> ParsedValues<T> {
    fn new(listed: &[Box<str>], parse: impl Fn(&str) -> Option<T>) -> Self {
        let values: Box<[T]> = listed.iter().filter_map(|text| parse(text)).collect();
        Self { has_invalid: values.len() < listed.len(), values }
    }

    /// Tests whether any policy value matches. Unknown if none does and some value was invalid.
    fn any(&self, matches: impl Fn(&T) -> bool) -> Truth {
        if self.values.iter().any(matches) {
            Truth::True
        } else if self.has_invalid && !bug(Bug::InvalidValueIsFalse) {
            Truth::Unknown
        } else {
            Truth::False
        }
    }

    /// Compares a request value, which is `None` if invalid, with the policy values.
    fn compare<A>(&self, actual: Option<A>, matches: impl Fn(&A, &T) -> bool) -> Truth {
        match actual {
            Some(actual) => self.any(|expected| matches(&actual, expected)),
            None if bug(Bug::InvalidValueIsFalse) => Truth::False,
            // With no policy values, even an invalid request value cannot match.
            None => self
                .any(|_| false)
                .max(self.values.first().map_or(Truth::False, |_| Truth::Unknown)),
        }
    }
}

impl PolicyValues {
    fn templates(&self) -> &[Template] {
        match self {
            Self::Equals(list)
            | Self::EqualsIgnoringCase(list)
            | Self::Like(list)
            | Self::Arn(list) => list,
            _ => &[],
        }
    }

    /// Returns the text of the value at `position`, unless it has variables.
    fn literal(&self, position: usize) -> Option<&str> {
        self.templates().get(position)?.as_plain()
    }

    /// Returns the positions of the values in the order of their text, if there are many and a
    /// request value must equal one of them. Otherwise returns none.
    fn sorted_literals(&self) -> Box<[usize]> {
        let Self::Equals(list) = self else { return Box::default() };
        if list.len() <= LINEAR_SCAN_MAX || list.iter().any(|value| value.as_plain().is_none()) {
            return Box::default();
        }
        let mut positions: Box<[usize]> = (0..list.len()).collect();
        positions.sort_unstable_by_key(|position| self.literal(*position));
        positions
    }

    fn new(entry: &ConditionEntry, variables: bool, rules: Rules) -> Self {
        let values = &entry.values;
        let texts = || -> Box<[Template]> {
            let parse = |text: &str| match Template::strict(text, variables) {
                Some(strict) if rules != Rules::Aws => strict,
                _ => Template::new(text, variables),
            };
            values.iter().map(|text| parse(text)).collect()
        };
        // AWS treats any variable as `false` here.
        let flag = |text: &str| {
            let variable = rules == Rules::Aws && variables && text.contains("${");
            if variable { Some(false) } else { boolean(text) }
        };
        let network = |text: &str| {
            Network::parse(text).or_else(|| parse_zero_padded(text).filter(|_| rules == Rules::Aws))
        };
        match entry.operator.comparison {
            Comparison::StringEquals => Self::Equals(texts()),
            Comparison::StringEqualsIgnoreCase => Self::EqualsIgnoringCase(texts()),
            Comparison::StringLike => Self::Like(texts()),
            Comparison::ArnLike => Self::Arn(texts()),
            Comparison::Numeric(order) => Self::Number(order, ParsedValues::new(values, number)),
            Comparison::Date(order) => Self::Date(order, ParsedValues::new(values, parse_date)),
            Comparison::Bool => Self::Bool(ParsedValues::new(values, flag)),
            Comparison::BinaryEquals => Self::Binary(ParsedValues::new(values, base64::decode)),
            Comparison::IpAddress => Self::Address(ParsedValues::new(values, network)),
            Comparison::Null => Self::Absent(ParsedValues::new(values, flag)),
        }
    }
}

impl Condition {
    /// Compiles `entry`. `variables` enables policy variables in its values.
    pub fn new(entry: &ConditionEntry, variables: bool) -> Self {
        let values = &entry.values;
        let variables = variables
            && (entry.operator.supports_variables()
                || matches!(entry.operator.comparison, Comparison::Bool | Comparison::Null));
        let differs = |text: &str| match entry.operator.comparison {
            Comparison::Bool | Comparison::Null => variables && text.contains("${"),
            Comparison::IpAddress => {
                Network::parse(text).is_none() && parse_zero_padded(text).is_some()
            }
            _ => Template::strict(text, variables).is_some(),
        };
        let differs = values.iter().any(|text| differs(text));
        let expected = PolicyValues::new(entry, variables, Rules::Aws);
        let depends = |list: &[Template], is_arn| {
            list.iter().any(|template| template.depends_on_rules(is_arn))
        };
        let depends_on_rules = differs
            || match &expected {
                PolicyValues::Like(list) => depends(list, false),
                PolicyValues::Arn(list) => depends(list, true),
                _ => false,
            };
        let strict = differs.then(|| Box::new(PolicyValues::new(entry, variables, Rules::Strict)));
        let strict_templates = strict.iter().flat_map(|values| values.templates());
        Self {
            operator: entry.operator,
            key: Key::new(&entry.key),
            delimiters: SubjectDelimiters::new(expected.templates().iter().chain(strict_templates)),
            sorted_literals: expected.sorted_literals(),
            expected,
            strict,
            depends_on_rules,
            steps_per_value: values.iter().map(|value| 4 + value.len() / 4).sum(),
        }
    }

    /// Returns the policy values that may contain variables.
    pub fn templates(&self) -> &[Template] {
        self.expected.templates()
    }

    /// Returns the same values under [`Rules::Strict`], or nothing if they do not differ.
    pub fn strict_templates(&self) -> &[Template] {
        self.strict.as_deref().map_or(&[], PolicyValues::templates)
    }

    /// Returns the policy values that may contain variables, as `rules` parse them.
    pub(crate) fn templates_under(&self, rules: Rules) -> &[Template] {
        match &self.strict {
            Some(strict) if rules != Rules::Aws => strict.templates(),
            _ => self.templates(),
        }
    }

    /// Returns `true` if the result can depend on the [`Rules`] in use.
    pub fn depends_on_rules(&self) -> bool {
        self.depends_on_rules
    }

    /// Returns `true` if the operator's values can fail to parse, which makes the result unknown.
    pub fn can_be_unknown(&self) -> bool {
        !matches!(
            self.expected,
            PolicyValues::Equals(_) | PolicyValues::EqualsIgnoringCase(_) | PolicyValues::Like(_)
        )
    }

    /// Evaluates the condition. The result is unknown if a value cannot be parsed.
    ///
    /// Policy values are `ORed`, and a negated operator is true when none matches. A missing key
    /// fails a positive operator but satisfies negated operators, `IfExists` and `ForAllValues`.
    /// Set operators ignore empty strings. Without a set operator, a multivalued key never matches,
    /// even if it has only one value.
    ///
    /// The result is also unknown if it depends on the choice among tags that differ only in case,
    /// on a [claim](crate::ProviderClaims) or an application's list that cannot be tested whole, or
    /// on a subject that contains the delimiter after its variable.
    #[inline]
    pub fn evaluate(&self, request: &Request<'_>) -> Truth {
        if self.has_unknown_value(request) {
            return Truth::Unknown;
        }
        let truth = self.evaluate_for(request, None);
        let is_ambiguous = request.context.has_tag_variants()
            && (self.templates().iter().any(|template| template.is_ambiguous(request))
                || (self.key.tag_variants(request))
                    .any(|variant| self.evaluate_for(request, Some(variant)) != truth));
        if is_ambiguous { Truth::Unknown } else { truth }
    }

    /// Returns `true` if the key is a claim that the session did not store, or if a variable is a
    /// supplied value that cannot be substituted.
    #[inline]
    pub(crate) fn has_unknown_value(&self, request: &Request<'_>) -> bool {
        if !request.has_supplied_values() {
            return false;
        }
        let mut templates = self.templates().iter().chain(self.strict_templates());
        request.is_unknown_claim(&self.key) || templates.any(|t| t.has_unknown_value(request))
    }

    /// Evaluates the condition, with `variant` in place of the key's value if it is set.
    #[inline]
    fn evaluate_for(&self, request: &Request<'_>, variant: Option<&str>) -> Truth {
        let truth = self.evaluate_with(request, variant, Rules::Aws);
        if truth == Truth::False && self.depends_on_rules {
            // A deny also applies if the strict rules match.
            return self.evaluate_with(request, variant, Rules::Strict).min(Truth::Unknown);
        }
        truth
    }

    /// Like `evaluate_for`, under one set of rules.
    pub(crate) fn evaluate_with(
        &self,
        request: &Request<'_>,
        variant: Option<&str>,
        rules: Rules,
    ) -> Truth {
        let expected = match &self.strict {
            Some(strict) if rules != Rules::Aws => strict,
            _ => &self.expected,
        };
        let budget = request.budget;
        if !budget.spend(request.context.lookup_cost()) {
            return Truth::Unknown;
        }
        let values = variant.map(Values::One).or_else(|| self.key.values(request));
        // Pays for parsing the values and for every other single pass over them.
        let cost = |values: Values<'_>| values.iter().map(|value| value.len() + 1).sum();
        if !budget.spend(values.map_or(0, cost)) {
            return Truth::Unknown;
        }
        if let PolicyValues::Absent(expected) = expected {
            let absent = values.is_none_or(|v| v.iter().next().is_none());
            return expected.any(|expected| *expected == absent);
        }
        let operator = self.operator;
        let matches =
            |actual: &str| self.matches(expected, actual, request, rules).not_if(operator.negated);
        match (operator.qualifier, values) {
            (Qualifier::None, None) => {
                let negated = operator.negated && !bug(Bug::MissingKeyFailsNegated);
                (operator.if_exists || negated).into()
            }
            (Qualifier::None, Some(Values::One(value))) => matches(value),
            (Qualifier::None, Some(values @ Values::Many(_)))
                if bug(Bug::OneOfSeveralValuesMatches) =>
            {
                let truths = values.iter().map(matches);
                if operator.negated { Truth::all(truths) } else { Truth::any(truths) }
            }
            // AWS's behavior for a key with no values has not been measured.
            (Qualifier::None, Some(Values::Many([]))) if operator.negated => Truth::Unknown,
            // An empty list must not lift a deny that applies without the key.
            (Qualifier::None, Some(Values::Many([])))
                if operator.if_exists && request.context.is_supplied_list(&self.key) =>
            {
                Truth::Unknown
            }
            // One supplied value is a scalar, so a second value would otherwise lift a deny.
            (Qualifier::None, Some(values @ Values::Many(_))) if request.is_supplied(&self.key) => {
                Truth::any(values.iter().map(matches)).min(Truth::Unknown)
            }
            (Qualifier::None, Some(Values::Many(_))) => Truth::False,
            (qualifier, values) => {
                let present = |v: &&str| !v.is_empty() || bug(Bug::EmptyValueCountsInSets);
                let set = || values.iter().flat_map(|v| v.iter()).filter(present);
                match (qualifier, set().next()) {
                    (Qualifier::ForAllValues, None) => (!bug(Bug::ForAllValuesFailsOnEmpty)).into(),
                    (Qualifier::ForAllValues, Some(_)) => Truth::all(set().map(matches)),
                    (_, None) => operator.if_exists.into(),
                    // If any value is not an ARN, no match is certain.
                    (_, Some(_))
                        if rules == Rules::Aws
                            && matches!(expected, PolicyValues::Arn(_))
                            && !set().all(is_arn) =>
                    {
                        Truth::any(set().map(matches)).min(Truth::Unknown)
                    }
                    (_, Some(_)) => Truth::any(set().map(matches)),
                }
            }
        }
    }

    /// Returns `true` if the request values are keys of IAM tags.
    pub(crate) fn compares_iam_tag_keys(&self, request: &Request<'_>) -> bool {
        let is_listed = |name: &str| {
            name == "sts:transitivetagkeys" || global_keys::is(name, global_keys::TAG_KEYS)
        };
        request.context.tag_key_case().is_some()
            && matches!(&self.key, Key::Context(name) if is_listed(name))
    }

    /// Tests whether one request value matches any policy value.
    fn matches(
        &self,
        expected: &PolicyValues,
        actual: &str,
        request: &Request<'_>,
        rules: Rules,
    ) -> Truth {
        if !request.budget.spend(self.steps_per_value) {
            return Truth::Unknown;
        }
        let templates = expected.templates();
        if self.delimiters.find(templates, request).is_none() {
            return self.compare(expected, templates, actual, request, rules);
        }
        Truth::any(templates.iter().map(|template| {
            let template = core::slice::from_ref(template);
            let truth = self.compare(expected, template, actual, request, rules);
            match self.delimiters.find(template, request) {
                None => truth,
                Some(_) if self.operator.negated => Truth::Unknown,
                Some(_) => truth.min(Truth::Unknown),
            }
        }))
    }

    /// Compares one request value with the policy values. For the string and ARN operators, only
    /// `templates` count.
    #[inline]
    fn compare(
        &self,
        expected: &PolicyValues,
        templates: &[Template],
        actual: &str,
        request: &Request<'_>,
        rules: Rules,
    ) -> Truth {
        match expected {
            PolicyValues::Equals(_)
                if bug(Bug::ListedValuesAreNegatedOneByOne) && self.operator.negated =>
            {
                (!templates.iter().any(|w| !w.equals(actual, request))).into()
            }
            PolicyValues::Equals(_) if self.compares_iam_tag_keys(request) => {
                let ignoring_case =
                    templates.iter().any(|w| w.equals_ignoring_case(actual, request));
                let exactly = || templates.iter().any(|w| w.equals(actual, request));
                tag_key_truth(request, ignoring_case, exactly)
            }
            PolicyValues::Like(_) if self.compares_iam_tag_keys(request) => {
                let ignoring_case =
                    templates.iter().any(|w| w.like_ignoring_case(actual, request, rules));
                let exactly = || templates.iter().any(|w| w.like(actual, request, rules));
                tag_key_truth(request, ignoring_case, exactly)
            }
            PolicyValues::Equals(_) if !self.sorted_literals.is_empty() => {
                let literal = |position: &usize| self.expected.literal(*position);
                self.sorted_literals.binary_search_by_key(&Some(actual), literal).is_ok().into()
            }
            PolicyValues::Equals(_) => templates.iter().any(|w| w.equals(actual, request)).into(),
            PolicyValues::EqualsIgnoringCase(_) => {
                templates.iter().any(|w| w.equals_ignoring_case(actual, request)).into()
            }
            PolicyValues::Like(_) => {
                templates.iter().any(|w| w.like(actual, request, rules)).into()
            }
            PolicyValues::Arn(_) => {
                let truth =
                    Truth::any(templates.iter().map(|w| w.arn_like(actual, request, rules)));
                if bug(Bug::InvalidValueIsFalse) {
                    (truth == Truth::True).into()
                } else if self.operator.negated && rules == Rules::Aws && !is_arn(actual) {
                    Truth::Unknown
                } else {
                    truth
                }
            }
            PolicyValues::Number(order, list) => {
                list.compare(number(actual), |a, w| order.allows(a.partial_cmp(w)))
            }
            PolicyValues::Date(order, list) => {
                list.compare(parse_date(actual), |a, w| order.allows(Some(a.cmp(w))))
            }
            PolicyValues::Bool(list) => list.compare(boolean(actual), |a, w| a == w),
            PolicyValues::Binary(list) => {
                let valid = base64::is_valid(actual).then_some(actual);
                list.compare(valid, |a, w| base64::decodes_to(a, w))
            }
            PolicyValues::Address(list) => {
                let address = parse_address(actual);
                let truth = list.compare(address, |a, network| network.contains(*a));
                let other = |address| {
                    let known = &list.values;
                    !known.is_empty()
                        && !known.iter().any(|network| network.is_same_family(address))
                };
                let is_other_family = truth == Truth::False
                    && self.operator.negated
                    && rules == Rules::Aws
                    && address.is_some_and(other);
                if is_other_family { Truth::Unknown } else { truth }
            }
            PolicyValues::Absent(_) => Truth::False,
        }
    }
}

/// Combines the two ways to compare the key of an IAM tag. See [`TagKeyCase`].
fn tag_key_truth(
    request: &Request<'_>,
    ignoring_case: bool,
    exactly: impl FnOnce() -> bool,
) -> Truth {
    let is_distinct = request.context.tag_key_case() == Some(TagKeyCase::Distinct);
    if ignoring_case && is_distinct && !exactly() { Truth::Unknown } else { ignoring_case.into() }
}

/// A decimal number; neither `inf` nor `nan`, which Rust would read.
pub(crate) fn number(text: &str) -> Option<f64> {
    let plain = text.bytes().all(|b| matches!(b, b'0'..=b'9' | b'.' | b'-' | b'+' | b'e' | b'E'));
    if plain { text.parse().ok() } else { None }
}

/// Parses `true` or `false`, ignoring case.
pub fn boolean(text: &str) -> Option<bool> {
    match text {
        "true" => Some(true),
        "false" => Some(false),
        _ if text.eq_ignore_ascii_case("true") => Some(true),
        _ if text.eq_ignore_ascii_case("false") => Some(false),
        _ => None,
    }
}

#[cfg(test)]
mod tests;
