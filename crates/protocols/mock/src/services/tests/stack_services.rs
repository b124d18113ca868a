//! Compares the mappings of the services that stacks use with AWS's reference.

use tidegate_policy::catalog;

use super::{Confidence, DEVELOPMENT, Reference, Service, pieces};

#[test]
fn actions_are_in_the_reference_and_templates_are_understood() {
    let (mut unknown, mut unsupported) = (Vec::new(), Vec::new());
    let is_selected = |s: &Service| DEVELOPMENT.contains(&s.name) && s.name != "cloudformation";
    // EC2's other operations are checked by action only.
    let reviewed = |s: Service| {
        s.operations().iter().filter(move |o| s.name != "ec2" || o.confidence == Confidence::Hand)
    };
    for operation in Service::all().filter(is_selected).flat_map(reviewed) {
        let rules = operation.rules.iter();
        let actions = rules.clone().map(|rule| rule.action.as_str());
        unknown.extend(actions.filter(|action| catalog::action(action).is_none()));
        let mut references = (rules.flat_map(|rule| &rule.resources))
            .flat_map(|template| pieces(template).filter_map(|piece| piece.1))
            .chain(operation.keys.values().map(String::as_str));
        if references.any(|reference| Reference::parse(reference).is_err()) {
            unsupported.push(operation.name.as_str());
        }
    }
    // AWS requires this action for the tags of a new stage, although the reference omits it.
    assert_eq!(unknown, ["apigateway:TagResource"]);
    let expected = "DeleteScheduledQuery GetScheduledQuery GetScheduledQueryHistory \
        UpdateDeliveryConfiguration UpdateScheduledQuery";
    assert_eq!(unsupported.join(" "), expected);
}
