//! Conversions to and from the wire format, including all validation of untrusted input.

use core::time::Duration;

use bytes::Bytes;

use super::wire;
use crate::{
    DecodeError, Dot, Echo, Exchange, Frame, GroupId, NodeId, Origin, PeerReport, Probe, Record,
    Stamp,
    record::{KEY_BYTES_MAX, PROOF_BYTES_MAX, VALUE_BYTES_MAX},
};

pub(super) fn positions(positions: impl Iterator<Item = (Origin, u64)>) -> Vec<wire::Position> {
    positions
        .map(|(origin, sequence)| wire::Position {
            origin: Bytes::copy_from_slice(&origin.to_bytes()),
            sequence,
        })
        .collect()
}

pub(super) fn digests(digests: &[(GroupId, [u8; 32])]) -> Vec<wire::GroupDigest> {
    digests
        .iter()
        .map(|(g, d)| wire::GroupDigest { group: g.0, digest: Bytes::copy_from_slice(d) })
        .collect()
}

pub(super) fn frame(frame: &Frame) -> wire::Frame {
    let record = |r: &Record| wire::Record {
        key: r.key.clone(),
        value: r.value.clone(),
        epoch: r.stamp.epoch,
        revision: r.stamp.revision,
        sequence: r.dot.sequence,
    };
    wire::Frame {
        origin: Bytes::copy_from_slice(&frame.origin.to_bytes()),
        after: frame.after,
        upto: frame.upto,
        records: frame.records.iter().map(record).collect(),
        trace: frame.trace.clone(),
        proof: frame.proof.clone(),
    }
}

pub(super) fn exchange(exchange: &Exchange) -> wire::Exchange {
    let report = |report: &PeerReport| wire::PeerReport {
        node: report.node.0,
        is_heard: report.is_heard,
        behind: positions(report.behind.iter().copied()),
        omits_local: report.omits_local,
    };
    let probe = |probe: &Probe| wire::Probe {
        nonce: probe.nonce,
        groups: probe.groups.iter().map(|group| group.0).collect(),
    };
    let echo = |echo: &Echo| wire::Echo {
        nonce: echo.nonce,
        positions: positions(echo.positions.iter().copied()),
        queued_micros: u64::try_from(echo.queued.as_micros()).unwrap_or(u64::MAX),
    };
    wire::Exchange {
        probe: exchange.probe.as_ref().map(probe),
        echo: exchange.echo.as_ref().map(echo),
        wants_reports_after: exchange.wants_reports_after,
        reports_version: exchange.reports_version,
        wants_reply: exchange.wants_reply,
        local_hash: exchange.local_hash.map_or_default(|hash| hash.to_vec().into()),
        is_abbreviated: exchange.is_abbreviated,
        reports: exchange.reports.iter().map(report).collect(),
    }
}

pub(super) fn read_exchange(exchange: wire::Exchange) -> Result<Exchange, DecodeError> {
    let report = |report: wire::PeerReport| {
        Ok(PeerReport {
            node: NodeId(report.node),
            is_heard: report.is_heard,
            behind: read_positions(&report.behind)?,
            omits_local: report.omits_local,
        })
    };
    let probe = |probe: wire::Probe| Probe {
        nonce: probe.nonce,
        groups: probe.groups.into_iter().map(GroupId).collect(),
    };
    let echo = |echo: wire::Echo| {
        let queued = Duration::from_micros(echo.queued_micros);
        read_positions(&echo.positions).map(|positions| Echo {
            nonce: echo.nonce,
            positions,
            queued,
        })
    };
    Ok(Exchange {
        probe: exchange.probe.map(probe),
        echo: exchange.echo.map(echo).transpose()?,
        wants_reports_after: exchange.wants_reports_after,
        reports_version: exchange.reports_version,
        wants_reply: exchange.wants_reply,
        local_hash: exchange.local_hash.as_ref().try_into().ok(),
        is_abbreviated: exchange.is_abbreviated,
        reports: exchange.reports.into_iter().map(report).collect::<Result<_, DecodeError>>()?,
    })
}

fn origin(bytes: &[u8]) -> Result<Origin, DecodeError> {
    Origin::from_bytes(bytes).ok_or_else(|| DecodeError("invalid origin".to_owned()))
}

pub(super) fn read_positions(items: &[wire::Position]) -> Result<Vec<(Origin, u64)>, DecodeError> {
    items.iter().map(|p| Ok((origin(&p.origin)?, p.sequence))).collect()
}

pub(super) fn read_digests(
    items: &[wire::GroupDigest],
) -> Result<Vec<(GroupId, [u8; 32])>, DecodeError> {
    let decode = |d: &wire::GroupDigest| {
        let digest = d
            .digest
            .as_ref()
            .try_into()
            .map_err(|_| DecodeError("invalid digest length".to_owned()))?;
        Ok((GroupId(d.group), digest))
    };
    items.iter().map(decode).collect()
}

pub(super) fn read_frame(frame: Option<wire::Frame>) -> Result<Frame, DecodeError> {
    let frame = frame.ok_or_else(|| DecodeError("missing frame".to_owned()))?;
    let origin = origin(&frame.origin)?;
    if frame.upto < frame.after {
        return Err(DecodeError("frame ends before it starts".to_owned()));
    }
    let decode = |r: wire::Record| {
        if r.key.is_empty() || r.sequence <= frame.after || r.sequence > frame.upto {
            return Err(DecodeError("record has an empty key or is outside its frame".to_owned()));
        }
        if r.key.len() > KEY_BYTES_MAX
            || r.value.as_ref().is_some_and(|v| v.len() > VALUE_BYTES_MAX)
        {
            return Err(DecodeError("record exceeds the size limit".to_owned()));
        }
        Ok(Record {
            key: r.key,
            value: r.value,
            stamp: Stamp { epoch: r.epoch, revision: r.revision },
            dot: Dot { origin, sequence: r.sequence },
        })
    };
    let records = frame.records.into_iter().map(decode).collect::<Result<_, _>>()?;
    if frame.proof.as_ref().is_some_and(|p| p.len() > PROOF_BYTES_MAX) {
        return Err(DecodeError("proof exceeds the size limit".to_owned()));
    }
    let (after, upto) = (frame.after, frame.upto);
    Ok(Frame { origin, after, upto, records, trace: frame.trace, proof: frame.proof })
}
