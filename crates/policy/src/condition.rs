//! One condition: an operator, a key and the values it is compared with, typed when the policy is compiled.

use crate::{
    Operator, Request, base64,
    deliberate::{Bug, bug},
    document::ConditionEntry,
    key::{Key, Values},
    network::{Network, decimal, parse_address},
    operator::{Comparison, Order, Qualifier},
    rules::Rules,
    template::Template,
    time::parse_date,
    truth::Truth,
    wildcard::is_arn,
};

/// A compiled condition.
#[derive(Clone, Debug)]
pub struct Condition {
    operator: Operator,
    /// The condition key.
    pub key: Key,
    wanted: Wanted,
    /// The listed values under [`Rules::Strict`], if they differ.
    strict: Option<Box<Wanted>>,
    /// True where [`Rules`] can differ in whether it holds.
    depends_on_rules: bool,
    /// The cost of comparing one value with all listed values, apart from wildcard matching.
    steps_per_value: usize,
}

/// The listed values in the type that the operator compares.
#[derive(Clone, Debug)]
enum Wanted {
    Equals(Box<[Template]>),
    EqualsIgnoringCase(Box<[Template]>),
    Like(Box<[Template]>),
    Arn(Box<[Template]>),
    Number(Order, Typed<f64>),
    Date(Order, Typed<i64>),
    Bool(Typed<bool>),
    Binary(Typed<Box<[u8]>>),
    Address(Typed<Network>),
    Absent(Typed<bool>),
}

/// Listed values that could be read, and whether there are others.
#[derive(Clone, Debug)]
struct Typed<T> {
    values: Box<[T]>,
    unreadable: bool,
}

impl<T> Typed<T> {
    fn new(listed: &[Box<str>], read: impl Fn(&str) -> Option<T>) -> Self {
        let values: Box<[T]> = listed.iter().filter_map(|text| read(text)).collect();
        Self { unreadable: values.len() < listed.len(), values }
    }

    /// Whether a listed value matches; unknown where it could be one that can't be read.
    fn any(&self, matches: impl Fn(&T) -> bool) -> Truth {
        if self.values.iter().any(matches) {
            Truth::True
        } else if self.unreadable && !bug(Bug::UnreadableIsNoMatch) {
            Truth::Unknown
        } else {
            Truth::False
        }
    }

    /// The same for a value of the request, where that can be read.
    fn compare<A>(&self, actual: Option<A>, matches: impl Fn(&A, &T) -> bool) -> Truth {
        match actual {
            Some(actual) => self.any(|wanted| matches(&actual, wanted)),
            None if bug(Bug::UnreadableIsNoMatch) => Truth::False,
            // Without a listed value there is nothing that it could be.
            None => self
                .any(|_| false)
                .max(self.values.first().map_or(Truth::False, |_| Truth::Unknown)),
        }
    }
}

impl Wanted {
    fn new(entry: &ConditionEntry, variables: bool, rules: Rules) -> Self {
        let values = &entry.values;
        let texts = || -> Box<[Template]> {
            let read = |text: &str| match Template::strict(text, variables) {
                Some(strict) if rules != Rules::Aws => strict,
                _ => Template::new(text, variables),
            };
            values.iter().map(|text| read(text)).collect()
        };
        // AWS takes any variable for `false` here.
        let flag = |text: &str| {
            let variable = rules == Rules::Aws && variables && text.contains("${");
            if variable { Some(false) } else { boolean(text) }
        };
        let network = |text: &str| {
            Network::parse(text).or_else(|| decimal(text).filter(|_| rules == Rules::Aws))
        };
        match entry.operator.comparison {
            Comparison::StringEquals => Self::Equals(texts()),
            Comparison::StringEqualsIgnoreCase => Self::EqualsIgnoringCase(texts()),
            Comparison::StringLike => Self::Like(texts()),
            Comparison::ArnLike => Self::Arn(texts()),
            Comparison::Numeric(order) => Self::Number(order, Typed::new(values, number)),
            Comparison::Date(order) => Self::Date(order, Typed::new(values, parse_date)),
            Comparison::Bool => Self::Bool(Typed::new(values, flag)),
            Comparison::BinaryEquals => Self::Binary(Typed::new(values, base64::decode)),
            Comparison::IpAddress => Self::Address(Typed::new(values, network)),
            Comparison::Null => Self::Absent(Typed::new(values, flag)),
        }
    }
}

impl Condition {
    /// Compiles `entry`. `variables` enables policy variables in its values.
    pub fn new(entry: &ConditionEntry, variables: bool) -> Self {
        let values = &entry.values;
        let variables = variables
            && (entry.operator.takes_variables()
                || matches!(entry.operator.comparison, Comparison::Bool | Comparison::Null));
        let differs = |text: &str| match entry.operator.comparison {
            Comparison::Bool | Comparison::Null => variables && text.contains("${"),
            Comparison::IpAddress => Network::parse(text).is_none() && decimal(text).is_some(),
            _ => Template::strict(text, variables).is_some(),
        };
        let differs = values.iter().any(|text| differs(text));
        let wanted = Wanted::new(entry, variables, Rules::Aws);
        let depends = |list: &[Template], is_arn| {
            list.iter().any(|template| template.depends_on_rules(is_arn))
        };
        let depends_on_rules = differs
            || match &wanted {
                Wanted::Like(list) => depends(list, false),
                Wanted::Arn(list) => depends(list, true),
                _ => false,
            };
        Self {
            operator: entry.operator,
            key: Key::new(&entry.key),
            wanted,
            strict: differs.then(|| Box::new(Wanted::new(entry, variables, Rules::Strict))),
            depends_on_rules,
            steps_per_value: values.iter().map(|value| 4 + value.len() / 4).sum(),
        }
    }

    /// The listed values that may hold variables.
    pub fn templates(&self) -> &[Template] {
        match &self.wanted {
            Wanted::Equals(list)
            | Wanted::EqualsIgnoringCase(list)
            | Wanted::Like(list)
            | Wanted::Arn(list) => list,
            _ => &[],
        }
    }

    /// Whether the condition can be unknown: values of its type can be unreadable.
    pub fn can_be_unknown(&self) -> bool {
        !matches!(self.wanted, Wanted::Equals(_) | Wanted::EqualsIgnoringCase(_) | Wanted::Like(_))
    }

    /// Whether the condition holds for a request; unknown where a value can't be read.
    ///
    /// Listed values are joined by or; a negated operator holds when none of them matches. A missing key fails a positive operator
    /// and satisfies a negated one, one with `IfExists` and `ForAllValues`. For the set operators an empty value is no value. Without a
    /// set operator nothing matches a key of several values, not even of one.
    #[inline]
    pub fn holds(&self, request: &Request<'_>) -> Truth {
        let truth = self.judge(request, Rules::Aws);
        if truth == Truth::False && self.depends_on_rules {
            // A deny also applies if the strict rules match.
            return self.judge(request, Rules::Strict).min(Truth::Unknown);
        }
        truth
    }

    fn judge(&self, request: &Request<'_>, rules: Rules) -> Truth {
        let wanted = match &self.strict {
            Some(strict) if rules != Rules::Aws => strict,
            _ => &self.wanted,
        };
        let budget = request.budget;
        if !budget.spend(request.context.lookup_cost()) {
            return Truth::Unknown;
        }
        let values = self.key.values(request);
        // Pays for parsing the values and for every other single pass over them.
        let cost = |values: Values<'_>| values.iter().map(|value| value.len() + 1).sum();
        if !budget.spend(values.map_or(0, cost)) {
            return Truth::Unknown;
        }
        if let Wanted::Absent(wanted) = wanted {
            let absent = values.is_none_or(|v| v.iter().next().is_none());
            return wanted.any(|wanted| *wanted == absent);
        }
        let operator = self.operator;
        let matches =
            |actual: &str| self.matches(wanted, actual, request, rules).not_if(operator.negated);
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
            // AWS was not measured with a key that has no value.
            (Qualifier::None, Some(Values::Many([]))) if operator.negated => Truth::Unknown,
            (Qualifier::None, Some(Values::Many(_))) => Truth::False,
            (qualifier, values) => {
                let present = |v: &&str| !v.is_empty() || bug(Bug::EmptyValueCountsInSets);
                let set = || values.iter().flat_map(|v| v.iter()).filter(present);
                match (qualifier, set().next()) {
                    (Qualifier::ForAllValues, None) => {
                        (!bug(Bug::ForAllValuesFailsOnNothing)).into()
                    }
                    (Qualifier::ForAllValues, Some(_)) => Truth::all(set().map(matches)),
                    (_, None) => operator.if_exists.into(),
                    // If one value is no ARN, none matches for sure.
                    (_, Some(_))
                        if rules == Rules::Aws
                            && matches!(wanted, Wanted::Arn(_))
                            && !set().all(is_arn) =>
                    {
                        Truth::any(set().map(matches)).min(Truth::Unknown)
                    }
                    (_, Some(_)) => Truth::any(set().map(matches)),
                }
            }
        }
    }

    /// Whether the values are keys of IAM's own tags.
    fn is_of_iam_tags(&self, request: &Request<'_>) -> bool {
        let is_listed = |name: &str| matches!(name, "aws:tagkeys" | "sts:transitivetagkeys");
        request.context.is_of_iam_tags()
            && matches!(&self.key, Key::Context(name) if is_listed(name))
    }

    /// Whether one value of the request equals one that is listed.
    fn matches(&self, wanted: &Wanted, actual: &str, request: &Request<'_>, rules: Rules) -> Truth {
        if !request.budget.spend(self.steps_per_value) {
            return Truth::Unknown;
        }
        match wanted {
            Wanted::Equals(list)
                if bug(Bug::ListedValuesAreNegatedOneByOne) && self.operator.negated =>
            {
                (!list.iter().any(|w| !w.equals(actual, request))).into()
            }
            Wanted::Equals(list) if self.is_of_iam_tags(request) => {
                list.iter().any(|w| w.equals_ignoring_case(actual, request)).into()
            }
            Wanted::Like(list) if self.is_of_iam_tags(request) => {
                list.iter().any(|w| w.like_ignoring_case(actual, request, rules)).into()
            }
            Wanted::Equals(list) => list.iter().any(|w| w.equals(actual, request)).into(),
            Wanted::EqualsIgnoringCase(list) => {
                list.iter().any(|w| w.equals_ignoring_case(actual, request)).into()
            }
            Wanted::Like(list) => list.iter().any(|w| w.like(actual, request, rules)).into(),
            Wanted::Arn(list) => {
                let truth = Truth::any(list.iter().map(|w| w.arn_like(actual, request, rules)));
                if bug(Bug::UnreadableIsNoMatch) {
                    (truth == Truth::True).into()
                } else if self.operator.negated && rules == Rules::Aws && !is_arn(actual) {
                    Truth::Unknown
                } else {
                    truth
                }
            }
            Wanted::Number(order, list) => {
                list.compare(number(actual), |a, w| order.allows(a.partial_cmp(w)))
            }
            Wanted::Date(order, list) => {
                list.compare(parse_date(actual), |a, w| order.allows(Some(a.cmp(w))))
            }
            Wanted::Bool(list) => list.compare(boolean(actual), |a, w| a == w),
            Wanted::Binary(list) => {
                let readable = base64::is_valid(actual).then_some(actual);
                list.compare(readable, |a, w| base64::decodes_to(a, w))
            }
            Wanted::Address(list) => {
                let address = parse_address(actual);
                let truth = list.compare(address, |a, network| network.contains(*a));
                let other = |address| {
                    let known = &list.values;
                    !known.is_empty() && !known.iter().any(|network| network.is_of_family(address))
                };
                let is_other = truth == Truth::False
                    && self.operator.negated
                    && rules == Rules::Aws
                    && address.is_some_and(other);
                if is_other { Truth::Unknown } else { truth }
            }
            Wanted::Absent(_) => Truth::False,
        }
    }
}

/// A decimal number; neither `inf` nor `nan`, which Rust would read.
pub(crate) fn number(text: &str) -> Option<f64> {
    let plain = text.bytes().all(|b| matches!(b, b'0'..=b'9' | b'.' | b'-' | b'+' | b'e' | b'E'));
    if plain { text.parse().ok() } else { None }
}

pub(crate) fn boolean(text: &str) -> Option<bool> {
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
