//! Maps the path of each client-facing method to its registry row and handler.

use std::{collections::BTreeMap, sync::LazyLock};

use prost_reflect::{DescriptorPool, MethodDescriptor};
use tidegate_api::{
    Operation,
    registry::{aws, rpc},
};
use tidegate_aws_protocol::{OperationRef, Service};

/// The gRPC services whose methods are AWS operations of the same name.
const TRANSCODED_SERVICES: [(&str, Service); 2] =
    [("tidegate.iam.v1.IamService", Service::Iam), ("tidegate.sts.v1.StsService", Service::Sts)];

/// A gRPC method.
pub(super) struct Method {
    pub(super) descriptor: MethodDescriptor,
    pub(super) operation: Operation,
    pub(super) handler: Handler,
}

/// The handler of a method.
#[derive(Clone, Copy)]
pub(super) enum Handler {
    /// Takes protobuf messages.
    Native(rpc::Handler),
    /// Takes the input of an operation in AWS's service model.
    Transcoded(OperationRef, aws::Handler),
}

static METHODS: LazyLock<BTreeMap<String, Method>> = LazyLock::new(|| {
    let route = |descriptor: MethodDescriptor| {
        let (operation, handler) = native(&descriptor).or_else(|| transcoded(&descriptor))?;
        Some((path(&descriptor), Method { descriptor, operation, handler }))
    };
    descriptors().into_iter().filter_map(route).collect()
});

/// Loads the descriptors and service models, so that the first request does not stall the others.
pub fn prepare() {
    LazyLock::force(&METHODS);
}

/// Returns the method with a path such as `/tidegate.iam.v1.IamService/GetUser`.
pub(super) fn find(path: &str) -> Option<&'static Method> {
    METHODS.get(path)
}

#[cfg(test)]
pub(super) fn all() -> impl Iterator<Item = &'static Method> {
    METHODS.values()
}

fn descriptors() -> Vec<MethodDescriptor> {
    let pool = DescriptorPool::decode(tidegate_proto::FILE_DESCRIPTORS).unwrap_or_default();
    pool.services().flat_map(|service| service.methods().collect::<Vec<_>>()).collect()
}

fn path(method: &MethodDescriptor) -> String {
    format!("/{}/{}", method.parent_service().full_name(), method.name())
}

fn native(method: &MethodDescriptor) -> Option<(Operation, Handler)> {
    let route = rpc::find(&path(method))?;
    Some((route.operation, Handler::Native(route.handler)))
}

fn transcoded(method: &MethodDescriptor) -> Option<(Operation, Handler)> {
    let parent = method.parent_service();
    let (_, service) =
        TRANSCODED_SERVICES.into_iter().find(|(name, _)| *name == parent.full_name())?;
    let model = OperationRef { service, operation: service.api().operation(method.name())? };
    let route = aws::find(service.into(), method.name())?;
    Some((route.operation, Handler::Transcoded(model, route.handler)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_client_method_has_one_route() {
        for descriptor in descriptors() {
            let path = path(&descriptor);
            let routes = [native(&descriptor), transcoded(&descriptor)].iter().flatten().count();
            let is_peer = descriptor.parent_service().name() == "PeerService";
            assert_eq!(routes, usize::from(!is_peer), "{path}");
        }
    }
}
