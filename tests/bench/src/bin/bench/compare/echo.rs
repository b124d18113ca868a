//! A bare tonic service that returns fixed responses. It sets the upper bound for a decision
//! service with the same messages.

use std::{fs, path::PathBuf};

use futures::{StreamExt, stream::Empty};
use prost::Message;
use tidegate_bench::BoxError;
use tidegate_proto::decision::v1::{
    AuthorizeRequest, AuthorizeResponse, AuthorizeStreamRequest, AuthorizeStreamResponse,
    BatchAuthorizeRequest, BatchAuthorizeResponse, ExplainRequest, ExplainResponse,
    PlanResourcesRequest, PlanResourcesResponse,
    decision_service_server::{DecisionService, DecisionServiceServer},
};
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{
    Request, Response, Status, Streaming,
    transport::{Identity, Server, ServerTlsConfig},
};

/// Options for the echo server.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Node configuration file to take the TLS certificate from
    #[arg(long)]
    config: PathBuf,
    /// Directory that contains the responses to return
    #[arg(long)]
    responses: PathBuf,
}

struct Echo {
    unary: AuthorizeResponse,
    batch: BatchAuthorizeResponse,
}

#[tonic::async_trait]
impl DecisionService for Echo {
    async fn authorize(
        &self,
        _: Request<AuthorizeRequest>,
    ) -> Result<Response<AuthorizeResponse>, Status> {
        Ok(Response::new(self.unary.clone()))
    }

    async fn batch_authorize(
        &self,
        _: Request<BatchAuthorizeRequest>,
    ) -> Result<Response<BatchAuthorizeResponse>, Status> {
        Ok(Response::new(self.batch.clone()))
    }

    type AuthorizeStreamStream = Empty<Result<AuthorizeStreamResponse, Status>>;

    async fn authorize_stream(
        &self,
        _: Request<Streaming<AuthorizeStreamRequest>>,
    ) -> Result<Response<Self::AuthorizeStreamStream>, Status> {
        Err(Status::unimplemented("the echo server does not implement AuthorizeStream"))
    }

    async fn explain(
        &self,
        _: Request<ExplainRequest>,
    ) -> Result<Response<ExplainResponse>, Status> {
        Err(Status::unimplemented("the echo server does not implement Explain"))
    }

    async fn plan_resources(
        &self,
        _: Request<PlanResourcesRequest>,
    ) -> Result<Response<PlanResourcesResponse>, Status> {
        Err(Status::unimplemented("the echo server does not implement PlanResources"))
    }
}

/// Prints the listen address and serves until killed.
pub(crate) async fn run(args: Args) -> Result<(), BoxError> {
    // The configuration may be from another version of Tidegate, so read only these two settings.
    let config: toml::Table = toml::from_str(&fs::read_to_string(&args.config)?)?;
    let path = |name: &str| {
        config.get("tls").and_then(|tls| tls.get(name)?.as_str()).ok_or("a TLS setting is missing")
    };
    let identity = Identity::from_pem(fs::read(path("certificate")?)?, fs::read(path("key")?)?);
    let echo = Echo {
        unary: AuthorizeResponse::decode(fs::read(args.responses.join("one"))?.as_slice())?,
        batch: BatchAuthorizeResponse::decode(fs::read(args.responses.join("batch"))?.as_slice())?,
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    println!("ready https://{}", listener.local_addr()?);
    let incoming = TcpListenerStream::new(listener).map(|stream| {
        let stream = stream?;
        stream.set_nodelay(true)?;
        Ok::<_, std::io::Error>(stream)
    });
    let service = DecisionServiceServer::new(echo).max_decoding_message_size(1 << 20);
    Server::builder()
        .tls_config(ServerTlsConfig::new().identity(identity))?
        .add_service(service)
        .serve_with_incoming(incoming)
        .await?;
    Ok(())
}
