//! Reports the health of the node that receives the request.

use std::time::Duration;

use tidegate_cluster::trust::stale_peers;
use tidegate_cluster::{
    Cluster, ClusterHandle, clock_status, config::audit::Keep, forks, health,
    propagation_delay::PropagationModel,
};
use tidegate_controllers::{consistency_check::FencedAccount, key_rotation, membership::admission};
use tidegate_model::GroupState;
use tidegate_net::tls::NodeTls;
use tidegate_proto::cluster::v1 as pb;
use tidegate_replica::GroupId;
use tidegate_service::{ServiceError, count_expiring_quarantines, is_operator};

use crate::{context::ClusterContext, error::ApiError, ops::wire};

/// Maximum number of roles in `roles_trusting_names`.
const ROLES_MAX: usize = 100;
/// Maximum number of accounts in `low_shares`.
const LOW_SHARES_MAX: usize = 16;

pub(crate) async fn describe(
    cx: &ClusterContext,
    _request: pb::DescribeNodeRequest,
) -> Result<pb::DescribeNodeResponse, ApiError> {
    cx.authorize("tidegate:DescribeNode", "*")?;
    let api = cx.api()?;
    let cluster = &api.cluster;
    let is_operator = is_operator(&cluster.views.load(), cx.caller()?);
    let serve = super::serve::describe(api, is_operator).await;
    if !is_operator {
        return Ok(pb::DescribeNodeResponse { redacted: true, serve, ..public_health(cluster) });
    }
    // These fields reveal other accounts, and how their secrets are stored.
    let (fenced, repaired) = api.controllers.fences.snapshot();
    let cas = cluster.health().tls.iter().flat_map(NodeTls::trusted_cas);
    let last_backup = cluster.views.load().directory.cluster().map_or(0, |c| c.last_backup);
    let low_shares = api.audit_log.strained_shares().into_iter().take(LOW_SHARES_MAX);
    let low_shares = low_shares.map(|share| pb::AuditLogShare {
        account_id: format!("{:012}", share.account),
        bytes: share.bytes,
        limit_bytes: share.limit_bytes,
    });
    let audit_log = pb::AuditLogUsage {
        low_shares: low_shares.collect(),
        bytes: cluster.metrics.audit_log_bytes.get().unsigned_abs(),
        limit_bytes: api.audit_log.limit_bytes(),
        window: cluster.config.audit.keep == Keep::Window,
    };
    let links = cluster.link().links().into_iter();
    Ok(pb::DescribeNodeResponse {
        faulty_links: links.map(|(from, to, _)| format!("{from} to {to}")).collect(),
        last_backup: wire::optional_time(last_backup),
        audit_log: Some(audit_log),
        serve,
        cluster_keys: cluster.cluster_key().ids().map(key_name).collect(),
        sealing_keys: cluster.cluster_key().sealing_keys().map(key_name).collect(),
        standby: cluster.config.standby,
        sealed_secrets: if cluster.is_read_replica() {
            Vec::new()
        } else {
            sealed_secrets(cluster)
        },
        recovery_key: cluster.recovery_key().map_or_default(hex::encode),
        roles_trusting_names: roles_trusting_names(cluster),
        expiring_quarantines: count_expiring_quarantines(&cluster.views.load(), cx.now()) as u64,
        stale_peers: stale_peers::describe(&cluster.config, &cluster.views.load())
            .unwrap_or_default(),
        lost_logs: admission::lost_logs(cluster).map_err(ServiceError::internal)?,
        forks: forks::describe(cluster),
        clocks: clocks(cluster)?,
        fenced: fenced.iter().map(to_fenced_account).collect(),
        repaired,
        tls_reload_errors: cluster.health().certificates.status().errors,
        trusted_cas: cas.map(|(name, issuer)| pb::TrustedCa { name, issuer }).collect(),
        ..public_health(cluster)
    })
}

/// Returns the fields that callers of any account may see.
fn public_health(cluster: &Cluster) -> pb::DescribeNodeResponse {
    let (model, seed, frozen) = cluster.propagation_delay().settings();
    let certificates = cluster.health().certificates.status();
    let expiration = |label| certificates.expiration(label).map(wire::timestamp);
    let uptime = cluster.platform.monotonic().saturating_sub(cluster.health().started);
    let staleness_soft = Duration::from_millis(cluster.config.limits.staleness_soft_ms);
    pb::DescribeNodeResponse {
        node: cluster.me.to_string(),
        region: cluster.region.to_string(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        build: if cfg!(debug_assertions) { "debug" } else { "release" }.to_owned(),
        uptime: Some(wire::duration(uptime)),
        now: Some(wire::timestamp(cluster.platform.real_wall())),
        certificate_expires: expiration("node"),
        ca_expires: expiration("ca"),
        client_certificate_expires: expiration("client"),
        disk_available: cluster.store().engine().available_bytes(),
        disk_reserve: cluster.config.store.reserve_bytes,
        alarms: cluster.metrics.alarms.get(),
        clock_alarms: cluster.metrics.clock_alarms.get(),
        digest_mismatches: cluster.metrics.digest_mismatches.get(),
        staleness_soft: Some(wire::duration(staleness_soft)),
        propagation_model: if model == PropagationModel::Instant {
            String::new()
        } else {
            model.to_string()
        },
        propagation_seed: seed,
        propagation_frozen: frozen,
        held_changes: cluster.propagation_delay().delayed_changes().len() as u64,
        learning: learning_groups(cluster),
        stuck: cluster.serving().stuck_groups().iter().map(|group| group.0).collect(),
        not_ready: health::not_ready(cluster).iter().map(|reason| reason.cause as i32).collect(),
        recovering: recovering_groups(cluster),
        ..pb::DescribeNodeResponse::default()
    }
}

fn clocks(cluster: &Cluster) -> Result<Vec<pb::GroupClock>, ServiceError> {
    let describe = |clock_status::GroupClock { group, agreement, .. }| {
        Ok(pb::GroupClock {
            group: group.0,
            confirmed: agreement.is_confirmed(),
            skewed: agreement.is_skewed(),
            disagreeing: agreement.disagreeing.iter().map(|node| node.0).collect(),
            time_ahead: clock_status::time_ahead(cluster, group)?.map(wire::duration),
        })
    };
    clock_status::compare(cluster).into_iter().map(describe).collect()
}

fn key_name(key: u32) -> String {
    format!("{key:08x}")
}

fn to_fenced_account(fenced: &FencedAccount) -> pb::FencedAccount {
    pb::FencedAccount {
        account_id: format!("{:012}", fenced.account),
        group: fenced.group.0,
        differs_from: fenced.peer.to_string(),
        fetching: fenced.is_resyncing,
    }
}

fn sealed_secrets(cluster: &ClusterHandle) -> Vec<pb::SealedSecrets> {
    let counts = key_rotation::count_secrets_by_key(&cluster.views.load()).into_iter();
    counts
        .map(|(key, secrets)| pb::SealedSecrets {
            sealing_key: key.map_or_default(key_name),
            secrets,
        })
        .collect()
}

fn roles_trusting_names(cluster: &ClusterHandle) -> Vec<String> {
    let view = cluster.views.load();
    let accounts = view.groups.values().flat_map(GroupState::accounts);
    let roles = accounts.filter(|a| a.account().is_some()).flat_map(|a| a.roles_trusting_names());
    roles.take(ROLES_MAX).collect()
}

/// Returns the groups to which the directory assigns this node, but in which it does not vote yet.
fn learning_groups(cluster: &Cluster) -> Vec<u32> {
    let view = cluster.views.load();
    let assigned = view.directory.placements().filter(|p| p.voters.contains(&cluster.me.0));
    let is_voter = |group| cluster.group(GroupId(group)).is_some_and(|g| g.is_full_voter());
    assigned.map(|placement| placement.group).filter(|group| !is_voter(*group)).collect()
}

/// Returns the groups whose recovery has begun on this node and is not finished.
fn recovering_groups(cluster: &Cluster) -> Vec<u32> {
    let view = cluster.views.load();
    let groups = view.directory.placements().map(|placement| placement.group);
    groups
        .filter(|group| cluster.recoveries().in_progress(&view, GroupId(*group)).is_some())
        .collect()
}
