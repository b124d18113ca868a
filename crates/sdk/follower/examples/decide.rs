//! Decides the requests on standard input, one `PRINCIPAL ACTION RESOURCE` per line.
//!
//! It reads the environment variables that `tidegate env` prints.

use std::{env, error::Error, fs, time::Duration};

use tidegate_follower::{
    AuthorizationRequest, AuthorizeRequest, Client, Credentials, DecideError, Follower,
};
use tokio::io::{AsyncBufReadExt as _, BufReader, stdin};

fn variable(name: &str) -> Result<String, String> {
    env::var(name).map_err(|_| format!("{name} is not set: run `eval \"$(tidegate env)\"`"))
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let endpoints: Vec<String> =
        variable("TIDEGATE_ENDPOINTS")?.split(',').map(str::to_owned).collect();
    let ca = fs::read_to_string(variable("AWS_CA_BUNDLE")?)?;
    let credentials = Credentials {
        access_key_id: variable("AWS_ACCESS_KEY_ID")?,
        secret_access_key: variable("AWS_SECRET_ACCESS_KEY")?,
        session_token: env::var("AWS_SESSION_TOKEN").ok().filter(|token| !token.is_empty()),
    };
    let client = Client::connect(&endpoints, &ca, credentials).await?;
    let limit = Duration::from_secs(60);
    let follower = Follower::builder(client).name("example").max_staleness(limit).connect().await?;

    let mut lines = BufReader::new(stdin()).lines();
    while let Some(line) = lines.next_line().await? {
        let mut words = line.split_whitespace().map(str::to_owned);
        let request = AuthorizationRequest {
            principal: words.next().unwrap_or_default(),
            action: words.next().unwrap_or_default(),
            resource: words.next().unwrap_or_default(),
            ..AuthorizationRequest::default()
        };
        match follower.decide(&request) {
            Ok(decision) => {
                println!(
                    "{:?} (local, at most {:.0?} old)",
                    decision.effect(),
                    decision.staleness()
                );
            }
            Err(DecideError::Rejected(error)) => println!("Error: {error}"),
            Err(cause) => {
                let message = AuthorizeRequest { request: Some(request), consistency: None };
                match follower.authorize(&message).await.map(|response| response.decision) {
                    Ok(decision) => {
                        println!("{:?} ({cause})", decision.unwrap_or_default().effect());
                    }
                    Err(error) => println!("Error: {error}"),
                }
            }
        }
    }
    follower.shutdown().await;
    Ok(())
}
