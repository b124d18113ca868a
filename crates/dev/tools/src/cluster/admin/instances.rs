//! Credentials and metadata services for the mock's EC2 instances.

use std::{
    collections::VecDeque,
    io,
    sync::{Arc, Weak},
    time::Instant,
};

use tidegate_cli::{
    http::{self, HttpRequest},
    metadata::{CredentialState, MachineInfo, MetadataHandler, Workload},
};
use tidegate_mock_protocol::role_aliases::Instance;
use tidegate_model::resource::EC2;
use tidegate_net::platform::OwnUser;
use tidegate_node::AssumeRoleAsService;
use tokio::{net::TcpListener, sync::Mutex, task::JoinSet};

use crate::cluster::DevCluster;

/// The most metadata services. Beyond it, the oldest one is stopped.
const SERVICES_MAX: usize = 128;

/// Finds an instance that has a role, by its ID or ARN.
pub(super) async fn find(cluster: &DevCluster, wanted: &str) -> Result<Instance, String> {
    let running = cluster.nodes().first().zip(cluster.gateways());
    let (node, gateways) = running.ok_or("instances need a cluster with --mock or --upstream")?;
    gateways.instance(&node.account_ids().await, wanted).await
}

/// Issues a session of the role that an instance has now.
async fn workload(cluster: &Weak<Mutex<DevCluster>>, arn: &str) -> Result<Workload, String> {
    let cluster = cluster.upgrade().ok_or("the cluster has stopped")?;
    let cluster = cluster.lock().await;
    let Instance { id, account, region, role, profile, .. } = find(&cluster, arn).await?;
    let node = cluster.nodes().first().ok_or("the cluster has stopped")?;
    let request = AssumeRoleAsService {
        role: &role,
        service: Some(EC2),
        session_name: Some(&id),
        instance: Some(arn),
    };
    let issued = node.assume_role_as_service(request).await.map_err(|error| error.to_string())?;
    Ok(Workload {
        account_id: account,
        instance_id: id,
        region,
        partition: role.split(':').nth(1).unwrap_or_default().to_owned(),
        role_name: role.rsplit('/').next().unwrap_or_default().to_owned(),
        role_arn: role,
        instance_profile_arn: profile.arn,
        instance_profile_id: profile.id,
        access_key_id: issued.session.access_key_id.clone(),
        secret_access_key: issued.session.secret.expose().to_owned(),
        session_token: issued.token,
        issued: issued.session.issued,
        expires: issued.session.expires,
    })
}

/// The running metadata services: each instance's ARN, URL and task. Some SDKs ignore the path of
/// the URL, so each has its own port.
#[derive(Default)]
pub(crate) struct MetadataServices(Mutex<VecDeque<(String, String, JoinSet<()>)>>);

impl MetadataServices {
    /// Returns the URL of an instance's service, and starts it if necessary.
    pub(super) async fn start(
        &self,
        cluster: &Arc<Mutex<DevCluster>>,
        instance: Instance,
    ) -> io::Result<String> {
        let mut all = self.0.lock().await;
        if let Some((_, url, _)) = all.iter().find(|(arn, ..)| *arn == instance.arn) {
            return Ok(url.clone());
        }
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let (url, mut task) = (format!("http://{}", listener.local_addr()?), JoinSet::new());
        let arn = instance.arn.clone();
        task.spawn(serve(listener, Arc::downgrade(cluster), instance));
        all.push_front((arn, url.clone(), task));
        all.truncate(SERVICES_MAX);
        Ok(url)
    }
}

async fn serve(listener: TcpListener, cluster: Weak<Mutex<DevCluster>>, instance: Instance) {
    let Instance { arn, zone: availability_zone, kind: instance_type, .. } = instance;
    let machine = MachineInfo { availability_zone, instance_type, ..MachineInfo::default() };
    let handler = parking_lot::Mutex::new(MetadataHandler::new(machine, None));
    let (shared, start) = (Arc::new((handler, cluster, arn)), Instant::now());
    let handle = move |request: HttpRequest| {
        let shared = Arc::clone(&shared);
        async move {
            let (handler, cluster, arn) = &*shared;
            let respond = |state: CredentialState| {
                let mut new_token = || hex::encode(rand::random::<[u8; 32]>());
                handler.lock().handle(&request, &state, start.elapsed(), &mut new_token)
            };
            // Only a request with a valid token waits for credentials.
            let response = respond(CredentialState::Waiting(String::new()));
            if response.status != 503 {
                return response;
            }
            let found = workload(cluster, arn).await.map(Arc::new);
            respond(found.map_or_else(CredentialState::Denied, CredentialState::Available))
        }
    };
    // The service gives credentials to anyone who asks.
    http::serve_on(Box::new(OwnUser(listener)), handle).await;
}
