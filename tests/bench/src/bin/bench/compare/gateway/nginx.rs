//! nginx in front of the store, alone or with OPA to authorize each request.

use std::{fs, path::Path, process::Command};

use serde_json::json;
use tidegate_bench::BoxError;

use super::client::Endpoint;
use crate::{
    compare::opa,
    process::{Process, free_ports},
};

/// Looks up the grants of the request's access key. Only the store verifies the signature.
const POLICY: &str = r#"package s3

access_key := split(split(input.authorization, "Credential=")[1], "/")[0]

allow if {
	some grant in data.access_keys[access_key]
	input.method in grant.methods
	startswith(input.path, grant.prefix)
}
"#;

/// Returns the directives that authorize each request with the OPA that listens on `socket`.
///
/// `auth_request` reads only the status, so it uses the API that responds with 404 if `allow` is
/// undefined. It closes a connection whose response has a body, and reconnecting costs less on a
/// Unix socket than over TCP.
fn ask_opa(socket: &Path) -> String {
    let socket = socket.display();
    let input = json!({
        "method": "$request_method",
        "path": "$request_uri",
        "authorization": "$http_authorization",
    });
    format!(
        "
        auth_request /opa;
        location = /opa {{
            internal;
            proxy_pass http://unix:{socket}:/v0/data/s3/allow;
            proxy_method POST;
            proxy_pass_request_headers off;
            proxy_set_body '{input}';
            proxy_intercept_errors on;
            error_page 404 = @denied;
        }}
        location @denied {{
            return 403;
        }}
        "
    )
}

/// Starts nginx as one process that passes requests to `store` over persistent connections.
/// `directives` are added to its server block.
async fn start_with(
    dir: &Path,
    store: &Endpoint,
    directives: &str,
) -> Result<(Process, Endpoint), BoxError> {
    let [port] = free_ports()?;
    let (address, upstream) = (format!("127.0.0.1:{port}"), &store.address);
    let temp_paths = ["client_body", "proxy", "fastcgi", "scgi", "uwsgi"]
        .map(|module| format!("{module}_temp_path nginx-temp;"))
        .concat();
    let config = format!(
        r#"
        daemon off;
        master_process off;
        # A single process never changes its user, but the default group may not exist.
        user root;
        pid nginx.pid;
        events {{}}
        http {{
            {temp_paths}
            access_log nginx-access.log combined buffer=64k;
            keepalive_requests 1000000000;
            upstream store {{
                server {upstream};
                keepalive 64;
                keepalive_requests 1000000000;
            }}
            server {{
                listen {address};
                {directives}
                location / {{
                    proxy_pass http://store;
                    proxy_http_version 1.1;
                    proxy_set_header Connection "";
                    proxy_set_header Host $http_host;
                    proxy_buffer_size 64k;
                    proxy_buffers 8 64k;
                    proxy_max_temp_file_size 0;
                }}
            }}
        }}
        "#
    );
    fs::write(dir.join("nginx.conf"), config)?;
    let mut command = Command::new("nginx");
    command.args(["-e", "stderr", "-c", "nginx.conf", "-p"]).arg(dir);
    let mut process = Process::start(&mut command, &dir.join("nginx.log"))?;
    let endpoint = Endpoint { address, credentials: store.credentials.clone() };
    process.wait_for(async |_| endpoint.check().await).await?;
    Ok((process, endpoint))
}

/// Starts an nginx that authorizes nothing.
pub(super) async fn start(dir: &Path, store: &Endpoint) -> Result<(Process, Endpoint), BoxError> {
    start_with(dir, store, "").await
}

/// An nginx, and the OPA that lets only GETs through it.
pub(super) struct WithOpa {
    pub(super) nginx: Process,
    pub(super) opa: Process,
}

/// Starts nginx and OPA, and checks that they deny a request that the store would accept.
pub(super) async fn start_with_opa(
    dir: &Path,
    store: &Endpoint,
) -> Result<(WithOpa, Endpoint), BoxError> {
    let dir = dir.join("opa");
    fs::create_dir(&dir)?;
    let socket = dir.join("opa.sock");
    let access_key = store.credentials.access_key_id.as_str();
    let data = json!({"access_keys": {access_key: [{"methods": ["GET"], "prefix": "/"}]}});
    let opa = opa::serve(&dir, &format!("unix://{}", socket.display()), POLICY, &data)?;
    let (nginx, endpoint) = start_with(&dir, store, &ask_opa(&socket)).await?;
    match endpoint.put("/denied", 0).await {
        Err(error) if error.to_string().contains("HTTP/1.1 403") => {
            Ok((WithOpa { nginx, opa }, endpoint))
        }
        result => Err(format!("nginx and OPA did not deny a PUT: {result:?}").into()),
    }
}
