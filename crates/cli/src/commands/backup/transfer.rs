//! An HTTP client for S3 that times out on lack of progress, and never on a transfer's duration.
//!
//! The client of `object_store` cannot do that for an upload: both of its timeouts run from the
//! start of a request until the response.

use std::{convert::Infallible, pin::pin, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{future::BoxFuture, stream};
use http::header::CONTENT_LENGTH;
use http_body_util::BodyExt as _;
use object_store::{
    ClientConfigKey, ClientOptions,
    client::{
        HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
        HttpResponseBody, HttpService,
    },
};
use reqwest::{Certificate, ClientBuilder, NoProxy, Proxy};
use tidegate_base::units;
use tokio::{sync::Notify, time::timeout};

use crate::BoxError;

/// The unit in which an upload's progress is observed.
const CHUNK_BYTES: usize = 16 << 10;
/// An upload may be idle this many times longer than a download. Sockets and proxies buffer
/// megabytes, and the sender sees no progress while they drain.
const UPLOAD_IDLE_FACTOR: u32 = 10;

/// Creates the clients. The `timeout` option, 30 seconds by default, limits the idle time.
#[derive(Debug)]
pub(super) struct Connector {
    /// The certificate authorities to trust besides the system's.
    pub(super) cas: Vec<Certificate>,
}

fn is_set(options: &ClientOptions, key: ClientConfigKey) -> bool {
    let value = options.get_config_value(&key).unwrap_or_default().to_ascii_lowercase();
    matches!(value.as_str(), "1" | "true" | "on" | "yes" | "y")
}

fn duration(options: &ClientOptions, key: ClientConfigKey) -> Result<Duration, BoxError> {
    Ok(tidegate_base::duration::parse(&options.get_config_value(&key).unwrap_or_default())?)
}

impl Connector {
    fn builder(&self, options: &ClientOptions) -> Result<ClientBuilder, BoxError> {
        let mut builder = ClientBuilder::new()
            .user_agent(concat!("tidegate/", env!("CARGO_PKG_VERSION")))
            .http1_only()
            .https_only(!is_set(options, ClientConfigKey::AllowHttp))
            .connect_timeout(duration(options, ClientConfigKey::ConnectTimeout)?)
            .tls_certs_merge(self.cas.clone());
        if let Some(url) = options.get_config_value(&ClientConfigKey::ProxyUrl) {
            let excludes = options.get_config_value(&ClientConfigKey::ProxyExcludes);
            let excludes = excludes.as_deref().and_then(NoProxy::from_string);
            builder = builder.proxy(Proxy::all(url)?.no_proxy(excludes));
        }
        Ok(builder)
    }

    fn client(&self, options: &ClientOptions) -> Result<Client, BoxError> {
        let idle_max = duration(options, ClientConfigKey::Timeout)?;
        let upload_idle_max = idle_max.saturating_mul(UPLOAD_IDLE_FACTOR);
        let uploads = self.builder(options)?;
        // By default, a receiver whose window stays closed for 30 seconds is disconnected.
        #[cfg(target_os = "linux")]
        let uploads = uploads.tcp_user_timeout(upload_idle_max);
        Ok(Client {
            downloads: self.builder(options)?.read_timeout(idle_max).build()?,
            uploads: uploads.build()?,
            upload_idle_max,
        })
    }
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let client = self.client(options).map(HttpClient::new);
        client.map_err(|source| object_store::Error::Generic { store: "S3", source })
    }
}

#[derive(Debug)]
struct Client {
    /// For requests without a body.
    downloads: reqwest::Client,
    uploads: reqwest::Client,
    upload_idle_max: Duration,
}

/// Classifies an error, which determines whether `object_store` repeats the request.
fn http_error(error: reqwest::Error) -> HttpError {
    let kind = if error.is_builder() {
        HttpErrorKind::InvalidRequest
    } else if error.is_timeout() {
        HttpErrorKind::Timeout
    } else if error.is_connect() {
        HttpErrorKind::Connect
    } else {
        HttpErrorKind::Request
    };
    HttpError::new(kind, error.without_url())
}

/// Runs `work` until it has not notified `progress` for `idle_max`.
async fn while_progressing<T>(
    work: impl Future<Output = Result<T, HttpError>>,
    progress: &Notify,
    idle_max: Duration,
) -> Result<T, HttpError> {
    let mut work = pin!(work);
    loop {
        tokio::select! {
            biased;
            result = &mut work => return result,
            waited = timeout(idle_max, progress.notified()) => waited.map_err(|_| {
                let message = format!("no progress for {}", units::duration(idle_max));
                HttpError::new_boxed(HttpErrorKind::Timeout, message.into())
            })?,
        }
    }
}

impl Client {
    async fn download(&self, request: http::Request<Bytes>) -> Result<HttpResponse, HttpError> {
        let request = request.try_into().map_err(http_error)?;
        let response = self.downloads.execute(request).await.map_err(http_error)?;
        let response = http::Response::<reqwest::Body>::from(response);
        Ok(response.map(|body| HttpResponseBody::new(body.map_err(http_error))))
    }

    /// Also reads the response's body, which is short. A store can take minutes to complete an
    /// upload, and sends spaces meanwhile.
    async fn upload(&self, request: http::Request<Bytes>) -> Result<HttpResponse, HttpError> {
        let (mut head, mut rest) = request.into_parts();
        head.headers.insert(CONTENT_LENGTH, rest.len().into());
        let progress = Arc::new(Notify::new());
        let sent = Arc::clone(&progress);
        let chunks = std::iter::from_fn(move || {
            sent.notify_one();
            let chunk = rest.split_to(CHUNK_BYTES.min(rest.len()));
            (!chunk.is_empty()).then_some(Ok::<_, Infallible>(chunk))
        });
        let body = reqwest::Body::wrap_stream(stream::iter(chunks));
        let request = http::Request::from_parts(head, body).try_into().map_err(http_error)?;
        let exchange = async {
            let mut response = self.uploads.execute(request).await.map_err(http_error)?;
            let mut body = Vec::new();
            while let Some(chunk) = response.chunk().await.map_err(http_error)? {
                progress.notify_one();
                body.extend(chunk);
            }
            let response = http::Response::<reqwest::Body>::from(response);
            Ok(response.map(|_| HttpResponseBody::from(body)))
        };
        while_progressing(exchange, &progress, self.upload_idle_max).await
    }
}

impl HttpService for Client {
    fn call<'client, 'future>(
        &'client self,
        request: HttpRequest,
    ) -> BoxFuture<'future, Result<HttpResponse, HttpError>>
    where
        'client: 'future,
        Self: 'future,
    {
        Box::pin(async move {
            let (head, body) = request.into_parts();
            let request = http::Request::from_parts(head, body.collect().await?.to_bytes());
            if request.body().is_empty() {
                self.download(request).await
            } else {
                self.upload(request).await
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn work_ends_only_after_its_progress_does() {
        let (progress, started) = (Notify::new(), Instant::now());
        let work = async {
            for _ in 0..100 {
                sleep(Duration::from_secs(29)).await;
                progress.notify_one();
            }
            pending::<Result<(), HttpError>>().await
        };
        let error = while_progressing(work, &progress, Duration::from_secs(30)).await.unwrap_err();
        assert_eq!(error.kind(), HttpErrorKind::Timeout);
        assert_eq!(started.elapsed().as_secs(), 100 * 29 + 30);
    }
}
