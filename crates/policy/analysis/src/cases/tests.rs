//! Tests for parsing, running and reporting cases.

use std::collections::BTreeMap;

use super::*;

/// Returns a loader that serves the given files.
fn fake_loader(files: &[(&str, &str)]) -> impl Fn(&str) -> Result<String, String> {
    let files: BTreeMap<String, String> =
        files.iter().map(|(name, text)| ((*name).to_owned(), (*text).to_owned())).collect();
    move |name| files.get(name).cloned().ok_or_else(|| format!("`{name}` not found"))
}

fn run_one(text: &str) -> CaseResult {
    run("f.yaml", text, &fake_loader(&[])).unwrap().results.remove(0)
}

fn parse_error(text: &str) -> String {
    run("f.yaml", text, &fake_loader(&[])).unwrap_err().to_string()
}

/// Returns the mismatches of the first case, without explanations.
fn mismatches(text: &str) -> Vec<String> {
    let Verdict::Failed { mismatches } = run_one(text).verdict else { return Vec::new() };
    let summarize = |m: &Mismatch| format!("{} | {} | {}", m.about, m.expected, m.actual);
    mismatches.iter().map(summarize).collect()
}

const ADA: &str = "principal: arn:aws:iam::111122223333:user/ada";

/// Builds a file with one case from `lines`.
fn single_case(lines: &str) -> String {
    let lines: Vec<&str> = lines.lines().map(str::trim).collect();
    format!("cases:\n  - name: it\n    {ADA}\n    {}\n", lines.join("\n    "))
}

#[test]
fn unknown_field_error_has_location() {
    let in_case = parse_error(
        "cases:\n  - name: first\n    expect: allowed\n  - name: second\n    acton: a:b\n",
    );
    assert!(
        in_case
            .starts_with("f.yaml:5: case `second`: unknown field `acton`, expected one of `name`"),
        "{in_case}"
    );
    let in_principal = parse_error(
        "cases:\n  - name: first\n    principal:\n      arn: anonymous\n      tag: {}\n    \
         expect: allowed\n",
    );
    assert!(
        in_principal.starts_with("f.yaml:5: case `first`: unknown field `tag`"),
        "{in_principal}"
    );
    let in_error = parse_error("cases:\n  - name: first\n    error: {lin: 1}\n");
    assert!(in_error.starts_with("f.yaml:3: case `first`: unknown field `lin`"), "{in_error}");
    let in_file = parse_error("polices: {}\ncases: []\n");
    assert!(in_file.starts_with("f.yaml:1: unknown field `polices`"), "{in_file}");
    let in_defaults = parse_error("defaults:\n  acton: a:b\ncases: []\n");
    assert!(in_defaults.starts_with("f.yaml:2: defaults: unknown field `acton`"), "{in_defaults}");
    let without_name = parse_error("cases:\n  - {expect: allowed, nmae: x}\n");
    assert!(without_name.starts_with("f.yaml:2: case `1`: unknown field `nmae`"), "{without_name}");
}

#[test]
fn locates_each_case_by_its_whole_name() {
    let text = "defaults: {expect: allowed}\ncases:\n  - name: case 10, b # note\n  \
                - name: case 1\n  - { name: case , action: a:b }\n  - name: \"c # d\"\n";
    let report = run("f.yaml", text, &fake_loader(&[])).unwrap();
    let lines: Vec<_> = report.results.iter().map(|result| result.line).collect();
    assert_eq!(lines, [3, 4, 5, 6]);
}

#[test]
fn loads_a_shared_policy_once() {
    let loads = core::cell::Cell::new(0);
    let loader = |_: &str| {
        loads.set(loads.get() + 1);
        Ok(r#"{"Statement": {"Effect": "Allow", "Action": "s3:*", "Resource": "*"}}"#.to_owned())
    };
    let text = format!(
        "defaults:\n  {ADA}\n  identity: {{file: p.json}}\ncases:\n  \
         - {{name: a, action: s3:GetObject, expect: allowed}}\n  \
         - {{name: b, action: iam:GetUser, expect: implicitDeny}}\n"
    );
    assert!(run("f.yaml", &text, &loader).unwrap().passed());
    assert_eq!(loads.get(), 1);
}

#[test]
fn rejects_invalid_files() {
    for (text, expected) in [
        ("cases:\n  - expect: allowed\n", "f.yaml: case 1 has no name"),
        ("cases:\n  - name: a\n", "f.yaml:2: case `a`: missing `expect`"),
        (
            "cases:\n  - {name: a, expect: allowed}\n  - {name: a, expect: allowed}\n",
            "f.yaml:2: case `a`: duplicate case name",
        ),
        ("defaults: {name: a}\ncases: []\n", "f.yaml: `defaults` must not have a `name`"),
        ("cases:\n  - {name: a, expect: maybe}\n", "f.yaml:2: case `a`: unknown variant `maybe`"),
        (
            "cases:\n  - {name: a, expect: allowed, document: {}}\n",
            "f.yaml:2: case `a`: a `document` case must expect `malformed` or `wellFormed`",
        ),
        (
            "cases:\n  - {name: a, expect: malformed}\n",
            "f.yaml:2: case `a`: `malformed` and `wellFormed` require a `document`",
        ),
        (
            "cases:\n  - {name: a, expect: allowed, finds: X}\n",
            "f.yaml:2: case `a`: `error`, `finds` and `does_not_find` require a `document`",
        ),
        (
            "cases:\n  - {name: a, expect: wellFormed, document: {}, error: {line: 1}}\n",
            "f.yaml:2: case `a`: `error` requires `expect: malformed`",
        ),
        (
            "cases:\n  - {name: a, expect: malformed, document: {}, finds: X}\n",
            "f.yaml:2: case `a`: `finds` and `does_not_find` require `expect: wellFormed`",
        ),
        ("policies: {a: {}, a: {}}\ncases: []\n", "f.yaml:1: policies: duplicate mapping key `a`"),
        ("cases: [", "f.yaml:1:"),
    ] {
        let found = parse_error(text);
        assert!(found.starts_with(expected), "{text}\n{found}");
    }
}

#[test]
fn resolves_every_policy_form() {
    let text = r#"
fragments: [&read {Effect: Allow, Action: "s3:Get*", Resource: "*"}]
policies:
  as-yaml: {Statement: {<<: *read, Sid: Yaml}}
  as-json: '{"Statement": {"Sid": "Json", "Effect": "Allow", "Action": "s3:Get*", "Resource": "*"}}'
  as-file: {file: reads.json}
defaults: {principal: "arn:aws:iam::111122223333:user/ada", action: s3:GetObject, expect: allowed}
cases:
  - {name: a, identity: as-yaml, sids: Yaml}
  - {name: b, identity: as-json, sids: Json}
  - {name: c, identity: as-file, sids: File}
  - {name: d, identity: {file: reads.yaml}, sids: YamlFile}
  - {name: e, identity: {Statement: {<<: *read, Sid: Inline}}, sids: Inline}
  - {name: f, identity: "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess", action: s3:GetObject}
  - {name: g, groups: {readers: as-yaml, others: [as-json]}}
"#;
    let loader = fake_loader(&[
        (
            "reads.json",
            r#"{"Statement": {"Sid": "File", "Effect": "Allow", "Action": "s3:Get*",
                "Resource": "*"}}"#,
        ),
        (
            "reads.yaml",
            "Statement: {Sid: YamlFile, Effect: Allow, Action: 's3:Get*', Resource: '*'}",
        ),
    ]);
    let report = run("f.yaml", text, &loader).unwrap();
    let failed: Vec<String> = report.failed().map(ToString::to_string).collect();
    assert!(failed.is_empty(), "{failed:?}");
    assert_eq!(report.results.len(), 7);
}

#[test]
fn invalid_policy_fails_only_its_case() {
    for (identity, expected) in [
        ("missing", "unknown policy `missing`"),
        ("{file: gone.json}", "`gone.json` not found"),
        ("{file: [1]}", "`file` must be a file name"),
        (
            "arn:aws:iam::aws:policy/NoSuch",
            "unknown AWS managed policy `arn:aws:iam::aws:policy/NoSuch`",
        ),
        ("12", "a policy must be a name, a mapping or a JSON string"),
        ("{1: 2}", "policy keys must be strings"),
        (
            "{Statement: []}",
            "invalid policy `identity-1`: Syntax errors in policy. Line 1, column 15: expected \
             at least one statement",
        ),
    ] {
        let found = mismatches(&single_case(&format!(
            "identity: {identity}\naction: a:b\nexpect: implicitDeny"
        )));
        let expected = format!("the case | implicitDeny | could not be evaluated: {expected}");
        assert!(found.len() == 1 && found[0].starts_with(&expected), "{identity}: {found:?}");
    }
}

#[test]
fn what_a_case_leaves_out_or_adds_is_not_read_in_its_favor() {
    let check = |condition: &str, request: &str, expect: &str| {
        let allow = "{Effect: Allow, Action: '*', Resource: '*'}";
        let deny = format!("{{Effect: Deny, Action: '*', Resource: '*', Condition: {condition}}}");
        let lines =
            format!("identity: {{Statement: [{allow}, {deny}]}}\n{request}\nexpect: {expect}");
        assert_eq!(mismatches(&single_case(&lines)), [""; 0], "{request}");
    };
    let country = "{StringEquals: {shop:Country: KP}}";
    for action in ["shop:Get", "s3:GetObject"] {
        for (context, expect) in [
            ("{shop:Country: [KP]}", "explicitDeny"),
            ("{shop:Country: [DE, KP]}", "explicitDeny"),
            ("{shop:Country: KP, shop:country: DE}", "explicitDeny"),
            ("{shop:Country: [DE, FR]}", "allowed"),
        ] {
            check(country, &format!("action: {action}\ncontext: {context}"), expect);
        }
    }
    let tag_keys = "{StringEquals: {aws:TagKeys: admin}}";
    check(tag_keys, "action: shop:Tag\ncontext: {aws:TagKeys: [a, admin]}", "explicitDeny");
    check(tag_keys, "action: ec2:CreateTags\ncontext: {aws:TagKeys: [a, admin]}", "allowed");
    let tag = "{StringEquals: {aws:ResourceTag/env: prod}}";
    check(tag, "action: shop:Get\nresource_tags: {Env: dev, env: prod}", "explicitDeny");
    for (action, resource, expect) in [
        ("shop:Get", "arn:aws:shop::111122223333:order/17", "allowed"),
        ("shop:Get", "arn:aws:shop::222222222222:order/17", "implicitDeny"),
        ("sts:AssumeRoot", "arn:aws:iam::222222222222:root", "allowed"),
    ] {
        check(country, &format!("action: {action}\nresource: {resource}"), expect);
    }
}

#[test]
fn incomplete_case_fails() {
    for (lines, expected) in [
        (
            "action: a:b\nresource: arn:aws:a::222222222222:b\nresource_account: '111122223333'\n\
             expect: allowed",
            "the account 111122223333 does not own",
        ),
        (
            "action: a:b\nresource: arn:aws:a::22222222222:b\nexpect: allowed",
            "`arn:aws:a::22222222222:b` has an invalid account ID",
        ),
        ("expect: allowed", "the case has no `action`"),
        ("action: get\nexpect: allowed", "invalid action `get`"),
        ("action: []\nexpect: allowed", "a case must have 1 to 10000 requests, but this one has 0"),
        ("action: a:b\nresource_account: x\nexpect: allowed", "invalid account ID `x`"),
        ("action: a:b\ncontext: home\nexpect: allowed", "unknown context `home`"),
        ("action: a:b\ncontext: 7\nexpect: allowed", "a context must be a name or a mapping"),
        ("action: a:b\ncontext: {k: {a: b}}\nexpect: allowed", "the value of `k` must be a string"),
        (
            "action: a:b\nresource_policy: {}\ntrust_policy: {}\nexpect: allowed",
            "`resource_policy` and `trust_policy` are mutually exclusive",
        ),
    ] {
        let found = mismatches(&single_case(lines));
        assert!(found.len() == 1 && found[0].contains(expected), "{lines}: {found:?}");
    }
}

#[test]
fn evaluates_each_action_and_resource_pair() {
    let text = single_case(
        "identity: {Statement: {Effect: Allow, Action: \"s3:Get*\", Resource: \
         \"arn:aws:s3:::a\"}}\naction: [s3:GetA, s3:PutA]\nresource: [\"arn:aws:s3:::a\", \
         \"arn:aws:s3:::b\"]\nexpect: allowed",
    );
    assert_eq!(
        mismatches(&text),
        [
            "s3:GetA on arn:aws:s3:::b | allowed | implicitDeny",
            "s3:PutA on arn:aws:s3:::a | allowed | implicitDeny",
            "s3:PutA on arn:aws:s3:::b | allowed | implicitDeny",
        ]
    );
}

#[test]
fn compares_decided_by_and_sids() {
    let case = |expected: &str| {
        mismatches(&single_case(&format!(
            "identity: {{Statement: {{Sid: All, Effect: Allow, Action: \"*\", Resource: \
             \"*\"}}}}\nboundary: {{Statement: {{Sid: Ec2, Effect: Allow, Action: \"ec2:*\", \
             Resource: \"*\"}}}}\n{expected}"
        )))
    };
    assert!(case("action: s3:GetA\nexpect: implicitDeny\ndecided_by: boundary").is_empty());
    assert_eq!(
        case("action: s3:GetA\nexpect: implicitDeny\ndecided_by: identity"),
        ["s3:GetA on * | implicitDeny by identity-based policy | implicitDeny by permissions \
             boundary"]
    );
    assert!(case("action: ec2:A\nexpect: allowed\nsids: [Ec2, All]").is_empty());
    assert_eq!(
        case("action: ec2:A\nexpect: allowed\nsids: All"),
        ["ec2:A on * | allowed through [All] | allowed through [All, Ec2]"]
    );
    assert_eq!(
        case("action: ec2:A\nexpect: allowed\ndecided_by: identity"),
        ["ec2:A on * | allowed by identity-based policy | allowed by nothing"]
    );
}

#[test]
fn known_failure_must_fail() {
    let result = run_one(&single_case("action: a:b\nexpect: allowed\nknown: not yet"));
    assert!(matches!(result.verdict, Verdict::Known { ref reason, .. } if reason == "not yet"));
    assert_eq!(
        mismatches(&single_case("action: a:b\nexpect: implicitDeny\nknown: not yet")),
        ["the case | a known failure: not yet | it passed; remove `known`"]
    );
}

#[test]
fn compares_error_position_and_text() {
    let case = |expected: &str| {
        mismatches(&format!(
            "cases:\n  - name: it\n    document: |\n      {{\"Statement\":\n        \
             {{\"Effect\": \"allow\"}}}}\n    {expected}\n"
        ))
    };
    assert!(case("expect: malformed").is_empty());
    assert!(
        case("expect: malformed\n    error: {line: 2, column: 14, text: found `allow`}").is_empty()
    );
    let detail = "Line 2, column 14: expected `Allow` or `Deny`, found `allow`";
    let actual = format!("The policy failed legacy parsing {detail}");
    for (error, expected) in [
        ("{line: 1}", "line 1, column any: ……"),
        ("{column: 1}", "line any, column 1: ……"),
        ("{text: Maybe}", "line any, column any: …Maybe…"),
    ] {
        assert_eq!(
            case(&format!("expect: malformed\n    error: {error}")),
            [format!("document `document` | {expected} | {actual}")]
        );
    }
    assert_eq!(
        case("expect: wellFormed"),
        [format!("document `document` | wellFormed | malformed: {actual}")]
    );
}

#[test]
fn parses_and_lints_document_by_kind() {
    let case = |lines: &str| {
        mismatches(&format!(
            "cases:\n  - {{name: it, document: {{Statement: {{Effect: Allow, Principal: \"*\", \
             Action: \"*\", Resource: \"*\"}}}}, {lines}}}\n"
        ))
    };
    assert!(case("kind: resource, expect: wellFormed, finds: [MISSING_VERSION]").is_empty());
    assert_eq!(
        case("kind: resource, expect: malformed"),
        ["document `document` | malformed | wellFormed"]
    );
    for kind in ["identity", "boundary", "session", "trust", "scp"] {
        assert!(case(&format!("kind: {kind}, expect: malformed")).is_empty(), "{kind}");
    }
    let found = case("kind: resource, expect: wellFormed, finds: NONE");
    assert!(found[0].starts_with("document `document` | [NONE] and none of [] | ["), "{found:?}");
    assert!(!case("kind: resource, expect: wellFormed, does_not_find: MISSING_VERSION").is_empty());
}

#[test]
fn request_defaults_skip_documents() {
    let text = format!(
        "defaults:\n  {ADA}\n  action: s3:GetA\n  expect: implicitDeny\n  known: never\n\
         cases:\n  - name: it\n  - name: read\n    document: {{}}\n    expect: malformed\n"
    );
    let report = run("f.yaml", &text, &fake_loader(&[])).unwrap();
    let verdicts: Vec<bool> =
        report.results.iter().map(|r| matches!(r.verdict, Verdict::Failed { .. })).collect();
    assert_eq!(verdicts, [true, true], "both cases pass despite being marked `known`");
}

#[test]
fn context_precedence() {
    let text = "contexts:\n  base: {k: one, l: [a, b]}\ncases:\n  - name: it\n    \
         principal:\n      arn: arn:aws:iam::111122223333:user/ada\n      session: \
         {aws:SourceIdentity: ada}\n    context: [base, {K: two, aws:SourceIdentity: \
         mallory}]\n    action: a:b\n    expect: implicitDeny\n";
    let file = CaseFile::parse("f.yaml", text).unwrap();
    let loader = fake_loader(&[]);
    let (name, resolved) = file.resolved_cases(&loader).next().unwrap();
    let resolved = resolved.unwrap();
    let values = |key: &str| resolved.context.get(key).map(|v| v.as_slice().to_vec());
    assert_eq!(name, "it");
    assert_eq!(values("k"), Some(vec!["two".to_owned()]));
    assert_eq!(values("l"), Some(vec!["a".to_owned(), "b".to_owned()]));
    let session = resolved.principal.session.unwrap();
    assert_eq!(
        session.get("aws:sourceidentity").map(tidegate_policy::Value::as_slice),
        Some(&["ada".to_owned()][..])
    );
    let invalid = text.replace("session: {aws:SourceIdentity: ada}", "session: {s3:prefix: x}");
    let expected = "`s3:prefix` is not a session key; move it to `context`";
    assert!(mismatches(&invalid)[0].contains(expected), "{:?}", mismatches(&invalid));
}

#[test]
fn builds_principals_from_specs() {
    for (spec, arn, principal_arn, user_id) in [
        (
            "{arn: 'arn:aws:iam::111122223333:root'}",
            "arn:aws:iam::111122223333:root",
            "arn:aws:iam::111122223333:root",
            "111122223333",
        ),
        (
            "{arn: 'arn:aws:iam::111122223333:user/t/ada', id: AIDA1}",
            "arn:aws:iam::111122223333:user/t/ada",
            "arn:aws:iam::111122223333:user/t/ada",
            "AIDA1",
        ),
        (
            "{arn: 'arn:aws:sts::111122223333:assumed-role/r/s'}",
            "arn:aws:sts::111122223333:assumed-role/r/s",
            "arn:aws:iam::111122223333:role/r",
            "AROA1234567890EXAMPLE:s",
        ),
        (
            "{arn: 'arn:aws:sts::111122223333:assumed-role/r/s', role: \
             'arn:aws:iam::111122223333:role/p/r'}",
            "arn:aws:sts::111122223333:assumed-role/r/s",
            "arn:aws:iam::111122223333:role/p/r",
            "AROA1234567890EXAMPLE:s",
        ),
        ("{arn: ec2.amazonaws.com}", "ec2.amazonaws.com", "ec2.amazonaws.com", "ec2.amazonaws.com"),
        ("{arn: anonymous}", "*", "*", "anonymous"),
        (
            "{provider: accounts.google.com}",
            "accounts.google.com",
            "accounts.google.com",
            "accounts.google.com",
        ),
    ] {
        let spec: PrincipalSpec = tidegate_yaml::from_str(spec).unwrap();
        let principal = spec.principal().unwrap();
        assert_eq!(
            (&*principal.arn, &*principal.principal_arn, &*principal.user_id),
            (arn, principal_arn, user_id)
        );
    }
    let guest = "{arn: 'arn:aws:sts::111122223333:federated-user/g', user: \
         'arn:aws:iam::111122223333:user/p/ada'}";
    let spec: PrincipalSpec = tidegate_yaml::from_str(guest).unwrap();
    assert_eq!(&*spec.principal().unwrap().entity_arn, "arn:aws:iam::111122223333:user/p/ada");
}

#[test]
fn rejects_invalid_principals() {
    for spec in [
        "{}",
        "{arn: a, provider: b}",
        "{arn: ada}",
        "{arn: 'user/ada'}",
        "{arn: 'arn:aws:iam::111122223333:role/r'}",
        "{arn: 'arn:aws:iam::111122223333:group/g'}",
        "{arn: 'arn:aws:iam::111122223333:user/'}",
        "{arn: 'arn:aws:sts::111122223333:assumed-role/r'}",
        "{arn: 'arn:aws:sts::111122223333:assumed-role/r/'}",
        "{arn: 'arn:aws:sts::111122223333:assumed-role/p/r/s'}",
        "{arn: 'arn:aws:s3:::photos'}",
        "{arn: 'arn:aws:sts::111122223333:assumed-role/r/s', role: \
         'arn:aws:iam::111122223333:role/other'}",
        "{arn: 'arn:aws:sts::111122223333:federated-user/g', user: \
         'arn:aws:iam::444455556666:user/ada'}",
    ] {
        let parsed: PrincipalSpec = tidegate_yaml::from_str(spec).unwrap();
        assert!(parsed.principal().is_err(), "{spec}");
    }
}

#[test]
fn converts_yaml_to_json() {
    let yaml = "Version: 2012-10-17\nStatement: {Sid: \"a\\\"b\\\\c\\n\\t\\u0007é\", n: [1, 1.5, \
         true, null]}";
    let json = policy_text(yaml).unwrap();
    assert_eq!(
        json,
        "{\"Version\": \"2012-10-17\", \"Statement\": {\"Sid\": \"a\\\"b\\\\c\\n\\t\\u0007é\", \
         \"n\": [1, 1.5, true, null]}}"
    );
    let parsed: serde_json::Value = serde_json::from_str(&json).unwrap();
    assert_eq!(parsed["Statement"]["Sid"], "a\"b\\c\n\t\u{7}é");
    assert_eq!(
        policy_text(" {not json").unwrap(),
        " {not json",
        "text that looks like JSON is passed through"
    );
    assert!(policy_text("just a text").is_err());
    assert!(policy_text("a: !tag {b: c}").is_err());
}

#[test]
fn failure_output_includes_explanation() {
    let text = format!(
        "source: The Page\ncases:\n  - name: it\n    {ADA}\n    identity: {{Statement: {{Sid: \
         Gets, Effect: Allow, Action: \"s3:Get*\", Resource: \"arn:aws:s3:::b\"}}}}\n    action: \
         s3:GetA\n    resource: arn:aws:s3:::a\n    expect: allowed\n"
    );
    assert_eq!(
        run_one(&text).to_string(),
        "FAILED: it (line 3; The Page)
  s3:GetA on arn:aws:s3:::a
    expected: allowed
    actual:   implicitDeny
      User: arn:aws:iam::111122223333:user/ada is not authorized to perform: s3:GetA on \
         resource: arn:aws:s3:::a because no identity-based policy allows the s3:GetA action
      Reason: `Gets` in user/ada/identity-1 (line 1, column 15) would allow the request, but its \
         Resource element does not match:
             policy:  Resource `arn:aws:s3:::b`
             request: `arn:aws:s3:::a`
      To allow this request, make the following change (verified by simulation):
        - In user/ada/identity-1, add the following statement:
            {
              \"Effect\": \"Allow\",
              \"Action\": \"s3:GetA\",
              \"Resource\": \"arn:aws:s3:::a\"
            }
      Results by policy type:
        FAIL  identity-based policy: implicit deny
              `Gets` in user/ada/identity-1 (line 1, column 15) does not match (see above)
        SKIP  not present: resource control policy, service control policy, VPC endpoint policy, \
         resource-based policy, permissions boundary, session policy
"
    );
}

#[test]
fn junit_escapes_special_characters() {
    let result = |name: &str, verdict| CaseResult {
        name: name.to_owned(),
        line: 0,
        source: None,
        covers: Vec::new(),
        verdict,
    };
    let mismatch = Mismatch {
        about: "a & b".to_owned(),
        expected: "<allowed>".to_owned(),
        actual: "de\u{1b}nied\n".to_owned(),
        explanation: String::new(),
    };
    let report = Report {
        file: "team/photos.yaml".to_owned(),
        results: vec![
            result("it's \"so\"", Verdict::Passed),
            result("<&>", Verdict::Failed { mismatches: vec![mismatch] }),
            result(
                "later",
                Verdict::Known { reason: "not yet".to_owned(), mismatches: Vec::new() },
            ),
        ],
    };
    assert_eq!(
        junit(&[report]),
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>
<testsuites tests=\"3\" failures=\"1\">
  <testsuite name=\"team/photos.yaml\" tests=\"3\" failures=\"1\" skipped=\"1\">
    <testcase classname=\"team.photos\" name=\"it&apos;s &quot;so&quot;\"/>
    <testcase classname=\"team.photos\" name=\"&lt;&amp;&gt;\">
      <failure message=\"a &amp; b: expected &lt;allowed&gt;, actual \
         de\u{fffd}nied&#10;\">FAILED: &lt;&amp;&gt;&#10;  a &amp; b&#10;    expected: \
         &lt;allowed&gt;&#10;    actual:   de\\u001bnied\\n&#10;</failure>
    </testcase>
    <testcase classname=\"team.photos\" name=\"later\">
      <skipped message=\"not yet\"/>
    </testcase>
  </testsuite>
</testsuites>
"
    );
}
