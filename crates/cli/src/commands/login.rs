//! `tidegate login` and `tidegate recover-root`, the two commands that need no access key.

use std::{
    collections::BTreeMap,
    fs, io,
    path::PathBuf,
    process::{self, ExitCode, Stdio},
    time::Duration,
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256};
use serde_json::{Value, json};
use tidegate_authn::{ROOT_RECOVERY_PURPOSE, payload_hash, pkce_challenge};
use tidegate_base::shell;
use tidegate_proto::sts::v1::GetCallerIdentityRequest;
use tokio::{net::TcpListener, sync::mpsc};
use url::{Url, form_urlencoded};

use super::{
    BoxError, GlobalOptions, offline_root, output, recover::read_key, report::usage_error,
};
use crate::{
    clock,
    http::{self, HttpRequest, HttpResponse},
    login::{ConsoleClient, LoginSession, random_hex, string_at},
    profile::{self, Endpoint, Profile},
};

/// How long to wait for the browser. Matches the AWS CLI.
const LOGIN_TIMEOUT: Duration = Duration::from_mins(10);

/// Arguments of `tidegate login`.
#[derive(Debug, clap::Args)]
pub struct LoginArgs {
    /// Console URL [default: from the profile]
    #[arg(long, value_name = "URL")]
    console: Option<Url>,
    /// Sign in on another device and paste the code here
    #[arg(long)]
    remote: bool,
}

/// Arguments of `tidegate recover-root`.
#[derive(Debug, clap::Args)]
pub struct RecoverRootArgs {
    /// The 12-digit account ID; with --offline, also the root user's email address
    account: String,
    /// File containing the cluster's private recovery key
    #[arg(long, value_name = "FILE")]
    recovery_key: PathBuf,
    /// Console URL [default: from the profile]
    #[arg(long, value_name = "URL")]
    console: Option<Url>,
    /// Recover without a delay, through the stopped node that has this config file
    ///
    /// The node must be the cluster's only voter. Prints a new password, and saves a new access key
    /// to --save-profile, which can be the root user's old profile.
    #[arg(long, value_name = "CONFIG", conflicts_with = "console")]
    offline: Option<PathBuf>,
}

/// Returns the console at `explicit_url`, or else the first one in the profile that responds.
async fn resolve_console(
    explicit_url: Option<Url>,
    globals: &GlobalOptions,
) -> Result<ConsoleClient, BoxError> {
    let profile = profile::read(&globals.profile);
    let ca = profile.as_ref().ok().and_then(|profile| profile.ca.as_ref()?.canonicalize().ok());
    let mut urls = match explicit_url {
        Some(url) if url.scheme() != "https" && url.host_str() != Some("localhost") => {
            return Err(usage_error("--console expects a URL such as https://iam.example.com"));
        }
        Some(url) => vec![url.origin().ascii_serialization()],
        None => profile::endpoints(&profile?, &globals.at)?
            .iter()
            .map(|e| e.console.clone())
            .filter(|url| !url.is_empty())
            .collect(),
    };
    urls.dedup();
    let last = urls.pop().ok_or("the profile has no console URL: pass --console URL")?;
    for url in urls {
        let console = ConsoleClient { url, ca: ca.clone() };
        if console.responds().await? {
            return Ok(console);
        }
        output::notice!("`{}` does not respond; trying the next console", console.url);
    }
    Ok(ConsoleClient { url: last, ca })
}

/// Extracts the authorization code from the callback query. Returns an empty string if the user
/// declined, or `None` if `state` does not match.
fn parse_callback(query: &[u8], state: &str) -> Option<String> {
    let mut fields: BTreeMap<String, String> = form_urlencoded::parse(query).into_owned().collect();
    (fields.get("state")? == state).then(|| fields.remove("code").unwrap_or_default())
}

fn read_code_from_terminal(state: &str) -> Result<String, BoxError> {
    output::eprint("Paste the code shown in the browser: ");
    let line = io::stdin().lines().next().transpose()?.ok_or("no code was entered")?;
    let code = STANDARD.decode(line.trim()).ok().and_then(|query| parse_callback(&query, state));
    Ok(code.ok_or("invalid code for this sign-in")?)
}

async fn receive_code_from_browser(
    listener: TcpListener,
    url: &Url,
    state: String,
) -> Result<String, BoxError> {
    let opener = std::env::var("BROWSER")
        .unwrap_or_else(|_| if cfg!(target_os = "macos") { "open" } else { "xdg-open" }.to_owned());
    let _has_no_browser = process::Command::new(opener)
        .arg(url.as_str())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .is_err();
    let (sender, mut codes) = mpsc::channel(1);
    tokio::spawn(http::serve(listener, None, move |request: HttpRequest| {
        let is_accepted = parse_callback(request.query.as_bytes(), &state)
            .is_some_and(|code| sender.try_send(code).is_ok());
        core::future::ready(if is_accepted {
            HttpResponse::text(200, "You can close this page.")
        } else {
            HttpResponse::text(204, "")
        })
    }));
    let code = tokio::time::timeout(LOGIN_TIMEOUT, codes.recv()).await.ok().flatten();
    Ok(code.ok_or("sign-in timed out after 10 minutes")?)
}

/// Returns the path for the new profile. Never overwrites a profile that contains an access key.
fn profile_destination(template: &Profile, globals: &GlobalOptions) -> Result<PathBuf, BoxError> {
    let default_path = || {
        if template.login.is_some() {
            globals.profile.clone()
        } else {
            globals.profile.with_file_name("login.toml")
        }
    };
    let path = std::path::absolute(globals.save_profile.clone().unwrap_or_else(default_path))?;
    if !path.exists() {
        super::credentials::check_can_create(&path)?;
    } else if profile::read(&path)?.login.is_none() {
        return Err(usage_error(format!("`{}` already exists", path.display())));
    }
    Ok(path)
}

pub(crate) async fn run(args: LoginArgs, globals: &GlobalOptions) -> Result<ExitCode, BoxError> {
    let (template, console) =
        (profile::read(&globals.profile)?, resolve_console(args.console, globals).await?);
    let path = profile_destination(&template, globals)?;
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let (client, redirect_uri) = if args.remote {
        ("cross-device", format!("{}/v1/sessions/confirmation", console.url))
    } else {
        ("same-device", format!("http://{}/oauth/callback", listener.local_addr()?))
    };
    let (client_id, state, verifier) =
        (format!("arn:aws:signin:::devtools/{client}"), random_hex(), random_hex());
    let url = Url::parse_with_params(
        &format!("{}/v1/authorize", console.url),
        [
            ("response_type", "code"),
            ("client_id", &client_id),
            ("state", &state),
            ("code_challenge", &pkce_challenge(&verifier)),
            ("code_challenge_method", "S256"),
            ("redirect_uri", &redirect_uri),
        ],
    )?;
    output::eprint(&format!("Sign in with your browser:\n\n{url}\n\n"));
    let code = if args.remote {
        read_code_from_terminal(&state)?
    } else {
        receive_code_from_browser(listener, &url, state).await?
    };
    if code.is_empty() {
        return Err("sign-in was declined in the browser".into());
    }
    let grant = json!({
        "clientId": client_id,
        "grantType": "authorization_code",
        "code": code,
        "codeVerifier": verifier,
        "redirectUri": redirect_uri,
    });
    let key = hex::encode(KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?.serialize_der());
    let tokens = path.with_extension("tokens");
    let endpoints = template
        .endpoints_to_save()
        .into_iter()
        .map(|e| Endpoint { console: console.url.clone(), ..e })
        .collect();
    LoginSession { console, client_id, key, tokens: Value::Null, expires: 0 }
        .exchange(grant, &tokens)
        .await?;
    let new_profile = Profile {
        ca: template.ca.map(fs::canonicalize).transpose()?,
        endpoints,
        login: Some(tokens),
        ..Profile::default()
    };
    crate::files::write(&path, &toml::to_string(&new_profile)?)?;
    let identity = profile::connect_with_retries(&new_profile, &globals.at, globals.retries())
        .await?
        .send(&GetCallerIdentityRequest::default())
        .await;
    output::notice!(
        "Signed in{}. To use this session, run:",
        identity.map_or_default(|identity| format!(" as {}", identity.arn))
    );
    output::print(&format!(
        "{}\n",
        shell::export("TIDEGATE_PROFILE", &path.display().to_string())
    ))?;
    Ok(ExitCode::SUCCESS)
}

pub(crate) async fn recover_root(
    args: RecoverRootArgs,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    if let Some(config) = &args.offline {
        return offline_root::run(&args.account, &args.recovery_key, config, globals);
    }
    let console = resolve_console(args.console, globals).await?;
    let (key, code) = (read_key(&args.recovery_key)?, random_hex());
    let (url, time, code_hash) =
        (Url::parse(&console.url)?, clock::now().0.to_string(), payload_hash(code.as_bytes()));
    let host = url.host_str().ok_or("the console URL has no host")?;
    let signed = [host, &args.account, &time, &code_hash].map(str::as_bytes);
    let signature = hex::encode(key.sign(ROOT_RECOVERY_PURPOSE, &signed));
    let form = form_urlencoded::Serializer::new(String::new())
        .extend_pairs([
            ("account", &args.account),
            ("time", &time),
            ("code_hash", &code_hash),
            ("signature", &signature),
        ])
        .finish();
    let response = console.post("/v1/root-recovery", ("origin", &console.url), form).await?;
    let due = string_at(&response, "/due")?;
    let page = format!("{}/signin/recover?account={}", console.url, args.account);
    let json = json!({ "due": due, "page": page, "code": code });
    if !output::print_structured(globals.output, &json)? {
        output::print(&format!(
            "The account has been notified. For one week starting {due}, its owner can open\n\n  \
             {page}\n\nand set a new password with this code, which will not be shown again:\n\
             \n  {code}\n"
        ))?;
    }
    Ok(ExitCode::SUCCESS)
}
