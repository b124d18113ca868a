# The formats of logs, and how results are counted. `src/trail/tests.rs` describes the format.

- name: a log file
  new: &deny_all {policy: [{Effect: Deny, Action: "*", Resource: "*"}]}
  log: '{"Records": [$EVENT, $EVENT]}'
  expect: broken
  events: 2
  count: 2

- name: JSON lines and lists
  log: "$EVENT\n[$EVENT, $EVENT]\n"
  expect: unaffected
  events: 3

- name: the output of lookup-events
  log: '{"Events": [{"EventId": "1", "CloudTrailEvent": "{\"errorCode\": \"AccessDenied\"}"}]}'
  expect: failed

- name: a digest is skipped
  log: '{"digestStartTime": "2026-03-01T10:00:00Z"} $EVENT'
  expect: unaffected

- name: the access log of a gateway
  new: *deny_all
  log: >
    {"service": "s3", "operation": "GetObject", "outcome": "allowed",
     "principal": "arn:aws:iam::111111111111:user/ada",
     "permissions": [{"action": "s3:GetObject", "resource": "arn:aws:s3:::b/c", "effect": "allow"}]}
  expect: broken
  broken: ["s3:GetObject arn:aws:s3:::b/c"]

- name: a denied request in an access log
  log: '{"service": "s3", "operation": "GetObject", "outcome": "denied"}'
  expect: failed

- {name: an empty log, log: "", expect: error}

- {name: a log that is cut off, log: '{"Records": [$EVENT', expect: error}

- {name: an object that is not an event, log: '{"hello": 1}', expect: invalid_event}

- name: a call that two accounts have logged is listed once
  new: *deny_all
  event: {sharedEventID: "1"}
  log: $EVENT $EVENT
  expect: broken
  events: 2
  count: 1

- name: a truncated event is never unaffected
  event: {additionalEventData: {truncated: true}}
  expect: missing_detail

- {name: an incomplete change, is_incomplete: true, expect: incomplete_change}

- name: an incomplete change can still break a call
  new: *deny_all
  is_incomplete: true
  expect: broken
