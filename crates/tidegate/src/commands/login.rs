//! `tidegate login` and `tidegate recover-root`: the two commands that need no access key.

use std::{
    collections::BTreeMap,
    fs, io,
    path::PathBuf,
    process::{self, ExitCode, Stdio},
    time::Duration,
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use tidegate_authn::{ROOT_RECOVERY_PURPOSE, payload_hash, pkce_challenge};
use tidegate_proto::sts::v1::GetCallerIdentityRequest;
use tokio::{net::TcpListener, sync::mpsc};
use url::{Url, form_urlencoded};

use super::{Failure, Globals, output, recover::read_key, report::Usage};
use crate::{
    http::{self, Answer, Asked},
    login::{Console, Login, now, random, text},
    profile::{self, Endpoint, Profile},
};

/// The command waits this long for the browser, as the AWS CLI does.
const PATIENCE: Duration = Duration::from_mins(10);

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The console's address; that of the profile by default.
    #[arg(long, value_name = "URL")]
    console: Option<Url>,
    /// The browser is on another device, and shows a code to paste here.
    #[arg(long)]
    remote: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct RecoverArgs {
    /// The account's 12 digits.
    account: String,
    /// The private half of the cluster's recovery key.
    #[arg(long, value_name = "FILE")]
    recovery_key: PathBuf,
    /// The console's address; that of the profile by default.
    #[arg(long, value_name = "URL")]
    console: Option<Url>,
}

fn console(named: Option<Url>, globals: &Globals) -> Result<Console, Failure> {
    if globals.dry_run {
        return Err(Usage("this command has no dry run".to_owned()).into());
    }
    let profile = profile::read(&globals.profile);
    let ca = profile.as_ref().ok().and_then(|profile| profile.ca.canonicalize().ok());
    let url = match named {
        Some(url) if url.scheme() != "https" && url.host_str() != Some("localhost") => {
            return Err(Usage(
                "--console takes an address such as https://iam.example.com".to_owned(),
            )
            .into());
        }
        Some(url) => Some(url.origin().ascii_serialization()),
        None => profile::endpoints(&profile?, &globals.at)?
            .iter()
            .map(|e| e.console.clone())
            .find(|url| !url.is_empty()),
    };
    Ok(Console { url: url.ok_or("the profile names no console: add --console URL")?, ca })
}

/// The code in the browser's answer; empty if the person said no. `None`: it answers another request.
fn code_in(query: &[u8], state: &str) -> Option<String> {
    let mut fields: BTreeMap<String, String> = form_urlencoded::parse(query).into_owned().collect();
    (fields.get("state")? == state).then(|| fields.remove("code").unwrap_or_default())
}

fn from_terminal(state: &str) -> Result<String, Failure> {
    eprint!("Paste the code that it shows: ");
    let line = io::stdin().lines().next().transpose()?.unwrap_or_default();
    Ok(STANDARD
        .decode(line.trim())
        .ok()
        .and_then(|query| code_in(&query, state))
        .ok_or("that is not the code of this sign-in")?)
}

async fn from_browser(listener: TcpListener, url: &Url, state: String) -> Result<String, Failure> {
    let opener = std::env::var("BROWSER")
        .unwrap_or_else(|_| if cfg!(target_os = "macos") { "open" } else { "xdg-open" }.to_owned());
    let _has_no_browser = process::Command::new(opener)
        .arg(url.as_str())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .is_err();
    let (sender, mut codes) = mpsc::channel(1);
    tokio::spawn(http::serve(listener, None, move |asked: Asked| {
        let is_taken = code_in(asked.query.as_bytes(), &state)
            .is_some_and(|code| sender.try_send(code).is_ok());
        core::future::ready(if is_taken {
            Answer::text(200, "You can close this page.")
        } else {
            Answer::text(204, "")
        })
    }));
    Ok(tokio::time::timeout(PATIENCE, codes.recv())
        .await
        .ok()
        .flatten()
        .ok_or("nobody has signed in within ten minutes")?)
}

/// The place of the new profile. It never replaces one that holds a key.
fn destination(model: &Profile, globals: &Globals) -> Result<PathBuf, Failure> {
    let beside = || {
        if model.login.is_some() {
            globals.profile.clone()
        } else {
            globals.profile.with_file_name("login.toml")
        }
    };
    let path = std::path::absolute(globals.save_profile.clone().unwrap_or_else(beside))?;
    if path.exists() && profile::read(&path)?.login.is_none() {
        return Err(Usage(format!("`{}` exists already", path.display())).into());
    }
    Ok(path)
}

pub(crate) async fn run(args: Args, globals: &Globals) -> Result<ExitCode, Failure> {
    let (model, console) = (profile::read(&globals.profile)?, console(args.console, globals)?);
    let path = destination(&model, globals)?;
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let (client, back) = if args.remote {
        ("cross-device", format!("{}/v1/sessions/confirmation", console.url))
    } else {
        ("same-device", format!("http://{}/oauth/callback", listener.local_addr()?))
    };
    let (client_id, state, verifier) =
        (format!("arn:aws:signin:::devtools/{client}"), random(), random());
    let url = Url::parse_with_params(
        &format!("{}/v1/authorize", console.url),
        [
            ("response_type", "code"),
            ("client_id", &client_id),
            ("state", &state),
            ("code_challenge", &pkce_challenge(&verifier)),
            ("code_challenge_method", "S256"),
            ("redirect_uri", &back),
        ],
    )?;
    eprintln!("Sign in with your browser:\n\n{url}\n");
    let code = if args.remote {
        from_terminal(&state)?
    } else {
        from_browser(listener, &url, state).await?
    };
    if code.is_empty() {
        return Err("the browser said no".into());
    }
    let grant = json!({ "clientId": client_id, "grantType": "authorization_code", "code": code, "codeVerifier": verifier, "redirectUri": back });
    let (key, tokens) =
        (hex::encode(rcgen::KeyPair::generate()?.serialize_der()), path.with_extension("tokens"));
    let endpoints = model
        .endpoints
        .into_iter()
        .map(|e| Endpoint { console: console.url.clone(), ..e })
        .collect();
    Login { console, client_id, key, tokens: Value::Null, expires: 0 }
        .exchange(grant, &tokens)
        .await?;
    let own = Profile {
        ca: model.ca.canonicalize()?,
        endpoints,
        login: Some(tokens),
        ..Profile::default()
    };
    fs::write(&path, toml::to_string(&own)?)?;
    let who =
        profile::connect(&own, &globals.at).await?.send(&GetCallerIdentityRequest::default()).await;
    eprintln!(
        "Signed in{}. To go on so:",
        who.map(|who| format!(" as {}", who.arn)).unwrap_or_default()
    );
    output::print(&format!(
        "export TIDEGATE_PROFILE={}\n",
        super::dev::quoted(&path.display().to_string())
    ))?;
    Ok(ExitCode::SUCCESS)
}

pub(crate) async fn recover_root(
    args: RecoverArgs,
    globals: &Globals,
) -> Result<ExitCode, Failure> {
    let (console, key, code) =
        (console(args.console, globals)?, read_key(&args.recovery_key)?, random());
    let (url, time, code_hash) =
        (Url::parse(&console.url)?, now().as_millis().to_string(), payload_hash(code.as_bytes()));
    let signed =
        [url.host_str().unwrap_or_default(), &args.account, &time, &code_hash].map(str::as_bytes);
    let signature = hex::encode(key.sign(ROOT_RECOVERY_PURPOSE, &signed));
    let form = form_urlencoded::Serializer::new(String::new())
        .extend_pairs([
            ("account", &args.account),
            ("time", &time),
            ("code_hash", &code_hash),
            ("signature", &signature),
        ])
        .finish();
    let due =
        text(&console.post("/v1/root-recovery", ("origin", &console.url), form).await?, "/due");
    let page = format!("{}/signin/recover?account={}", console.url, args.account);
    if !output::for_programs(globals.output, &json!({ "due": due, "page": page, "code": code }))? {
        output::print(&format!(
            "The account is told. For a week from {due}, its owner can open\n\n  {page}\n\nand set a new password with this code. It is shown only now:\n\n  {code}\n"
        ))?;
    }
    Ok(ExitCode::SUCCESS)
}
