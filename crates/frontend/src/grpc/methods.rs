//! The methods of a handler as a service's.
//!
//! `#[async_trait]` on the handlers themselves has the compiler prove of each whole handler, with all of
//! the node's state in it, that it may go to another thread: three times, and anew for each service. It
//! took two thirds of the time that this crate takes. A function without parameters of its own shares
//! one proof with all others.

use core::pin::Pin;

use futures::Stream;
use tonic::Status;

/// Answers that come one by one.
pub(super) type Answers<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// Makes methods of a handler, which are cloned for each call, those of a service.
macro_rules! methods {
    (
        $service:ident for $handler:ident;
        $([$stream:ident = $of:ty])*
        $($method:ident($request:ty) -> $answer:ty;)*
    ) => {
        impl $service for $handler {
            $(type $stream = $of;)*

            $(fn $method<'s, 'f>(
                &'s self,
                request: tonic::Request<$request>,
            ) -> futures::future::BoxFuture<'f, Result<tonic::Response<$answer>, tonic::Status>>
            where
                's: 'f,
                Self: 'f,
            {
                fn whole(
                    handler: $handler,
                    request: tonic::Request<$request>,
                ) -> futures::future::BoxFuture<'static, Result<tonic::Response<$answer>, tonic::Status>> {
                    Box::pin(async move { handler.$method(request).await })
                }
                whole(self.clone(), request)
            })*
        }
    };
}
pub(super) use methods;
