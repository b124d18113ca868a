//! Tool-generated policies: exact actions, 12 objects and 4 prefixes per statement, and a condition
//! on every other statement.

use super::RequestBuilder;
use crate::policy::{Effect, Policy, Statement};

const READ: &[&str] = &["GetObject", "GetObjectVersion", "GetObjectTagging"];
const WRITE: &[&str] = &["PutObject", "PutObjectTagging", "PutObjectAcl"];
const CHANGE: &[&str] = &["GetObject", "PutObject", "DeleteObject"];

/// Objects that a statement lists individually.
const OBJECTS: usize = 12;
/// Prefixes that a statement matches with a trailing wildcard.
const FOLDERS: usize = 4;

fn folders(bucket: &str) -> impl Iterator<Item = String> + '_ {
    (0..FOLDERS).map(move |n| format!("{bucket}/data/{n}/*"))
}

pub(super) fn policy(team: &str) -> Policy {
    let mut statements: Vec<Statement> = (0..6)
        .map(|app| {
            let bucket = format!("{team}-app{app}");
            let objects = (0..OBJECTS).map(|n| format!("{bucket}/config/{n}.json"));
            let resources = objects.chain(folders(&bucket)).collect();
            let actions = [READ, WRITE, CHANGE][app % 3];
            let statement = Statement::new(app + 1, Effect::Allow, actions, resources);
            if app % 2 == 1 { statement.in_regions(&["us-east-1", "eu-west-1"]) } else { statement }
        })
        .collect();
    let protected =
        || folders(&format!("{team}-app2")).chain(folders(&format!("{team}-app5"))).collect();
    let deletes = ["DeleteObject", "DeleteObjectVersion"];
    statements.push(Statement::new(7, Effect::Deny, &deletes, protected()).with_mfa(false));
    let puts = ["PutObject", "PutObjectAcl"];
    statements
        .push(Statement::new(8, Effect::Deny, &puts, protected()).on_networks(&["203.0.113.0/24"]));
    Policy::new(statements)
}

pub(super) fn fill_request(builder: &mut RequestBuilder, kind: usize, team: &str) {
    let (suffix, object, folder) =
        (builder.number.clone(), builder.choice % OBJECTS, builder.choice % FOLDERS);
    match kind {
        0 => _ = builder.target("s3:GetObject", &format!("{team}-app0/config/{object}.json")),
        1 => _ = builder.target("s3:PutObject", &format!("{team}-app1/data/{folder}/{suffix}")),
        2 => {
            _ = builder
                .target("s3:DeleteObject", &format!("{team}-app2/data/{folder}/{suffix}"))
                .mfa()
        }
        3 => {
            _ = builder.target("s3:GetObjectTagging", &format!("{team}-app3/config/{object}.json"))
        }
        4 => {
            let resource = format!("{team}-app3/data/{folder}/{suffix}");
            builder.target("s3:GetObject", &resource).region("ap-south-1").denied();
        }
        5 => {
            builder
                .target("s3:GetObject", &format!("{team}-app0/config/{}.json", OBJECTS + object));
            builder.denied();
        }
        6 => {
            let resource = format!("{team}-app2/data/{folder}/{suffix}");
            builder.target("s3:PutObject", &resource).source_ip("203.0.113.7").denied();
        }
        _ => builder
            .target("s3:DeleteObject", &format!("{team}-app2/data/{folder}/{suffix}"))
            .denied(),
    }
}
