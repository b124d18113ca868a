//! Lays out the propagation diagram. A region's distance from the home circle is proportional to
//! the time that the change took to reach it. Each region has its own track so that labels never
//! overlap.

use std::time::Duration;

use askama::Template;

use super::Propagation;
use crate::{
    humanize::duration,
    node::Member,
    replication::{indicator_class, region_of},
};

/// Number of time rings between the home circle and the farthest region.
const RINGS: u32 = 6;
/// Maximum number of home region nodes drawn. The table lists all of them.
const HOME_NODES_MAX: usize = 3;

type Point = (f64, f64);

/// One diagram. The home region is on the left, or at the top in the vertical layout for phones.
#[derive(Template)]
#[template(path = "parts/diagram.html")]
pub(super) struct Diagram<'a> {
    propagation: &'a Propagation,
    is_vertical: bool,
    /// Size along the time axis and across the tracks.
    size: Point,
    home_radius: f64,
    outer_radius: f64,
    /// Time between two rings.
    step: Duration,
}

/// A node in the home region, or a remote region represented by its slowest node.
struct Marker<'a> {
    member: &'a Member,
    region: &'a str,
    label: String,
    class: &'static str,
    radius: f64,
    position: Point,
    /// The nearest point on the home circle.
    line_start: Point,
}

/// Returns the smallest round step for which [`RINGS`] rings cover `max_time`.
fn step_for(max_time: Duration) -> Duration {
    let round = (0..9).flat_map(|power| [1, 2, 3, 5].map(|digit| digit * 10_u64.pow(power)));
    round.map(Duration::from_millis).find(|step| *step * RINGS >= max_time).unwrap_or(max_time)
}

impl Propagation {
    fn remote_regions(&self) -> impl Iterator<Item = &[Member]> {
        self.replication.regions().filter(|region| region_of(region) != self.replication.home)
    }

    /// Returns the time at which a node is plotted: its arrival time, or else its usual latency.
    fn plotted_time(&self, member: &Member) -> Option<Duration> {
        self.arrival(member).or(self.latency(member))
    }
}

impl<'a> Diagram<'a> {
    pub(super) fn new(propagation: &'a Propagation, is_vertical: bool) -> Self {
        let tracks = propagation.remote_regions().map(|_| 1.0).sum::<f64>().max(2.0);
        let max_time = propagation
            .remote_regions()
            .flatten()
            .filter_map(|member| propagation.plotted_time(member))
            .max();
        let across = if is_vertical { tracks * 195.0 } else { 120.0 + tracks * 140.0 };
        // The home circle must cross every track.
        let home_radius = (across / 2.0).max(if is_vertical { 0.0 } else { 310.0 });
        let (ring_span, labels) = if is_vertical { (220.0, 100.0) } else { (840.0, 230.0) };
        Self {
            propagation,
            is_vertical,
            size: (home_radius + ring_span + labels, across),
            home_radius,
            outer_radius: home_radius + ring_span,
            step: step_for(max_time.unwrap_or_default()),
        }
    }

    /// Converts a distance along the time axis and an offset across the tracks to x and y.
    fn point(&self, distance: f64, offset: f64) -> Point {
        let (distance, across) = (distance.round(), (self.size.1 / 2.0 + offset).round());
        if self.is_vertical { (across, distance) } else { (distance, across) }
    }

    fn corner(&self) -> Point {
        self.point(self.size.0, self.size.1 / 2.0)
    }

    fn radius(&self, time: Duration) -> f64 {
        (self.home_radius
            + (self.outer_radius - self.home_radius) * time.div_duration_f64(self.step * RINGS))
        .round()
    }

    /// Returns each ring's radius, label and label position.
    fn rings(&self) -> Vec<(f64, String, Point)> {
        let offset = if self.is_vertical { 0.0 } else { self.size.1 / 2.0 - 14.0 };
        let ring = |number| {
            let radius = self.radius(self.step * number);
            (
                radius,
                duration(self.step * number),
                self.point((radius.powi(2) - offset.powi(2)).sqrt() - 6.0, offset),
            )
        };
        (1..=RINGS).map(ring).collect()
    }

    fn home_markers(&self) -> Vec<Marker<'a>> {
        let (propagation, replication) = (self.propagation, &self.propagation.replication);
        let (distance, gap) = if self.is_vertical { (74.0, 100.0) } else { (74.0, 66.0) };
        let offsets: [f64; HOME_NODES_MAX] = [-gap, 0.0, gap];
        let marker = |(member, offset): (&'a Member, f64)| {
            let (position, class) = (
                self.point(distance, offset),
                indicator_class(core::slice::from_ref(member), |m| propagation.has_reached(m)),
            );
            Marker {
                member,
                region: "",
                label: format!("n{}", member.node),
                class,
                radius: 0.0,
                position,
                line_start: position,
            }
        };
        replication
            .members
            .iter()
            .filter(|m| m.region == replication.home)
            .zip(offsets)
            .map(marker)
            .collect()
    }

    fn markers(&self) -> Vec<Marker<'a>> {
        let (propagation, mut markers) = (self.propagation, self.home_markers());
        let (margin, track_width) = if self.is_vertical { (-7.0, 202.0) } else { (60.0, 140.0) };
        for (number, region) in (0..).zip(propagation.remote_regions()) {
            let slowest = region.iter().max_by_key(|m| {
                (!propagation.has_reached(m), m.unreachable_for, propagation.plotted_time(m))
            });
            let Some(member) = slowest else { continue };
            let radius = propagation
                .plotted_time(member)
                .map_or(self.outer_radius, |time| self.radius(time));
            let offset = margin + (f64::from(number) + 0.5) * track_width - self.size.1 / 2.0;
            let (distance, scale) =
                ((radius.powi(2) - offset.powi(2)).sqrt(), self.home_radius / radius);
            let reached = region.iter().filter(|m| propagation.has_reached(m)).count();
            markers.push(Marker {
                member,
                region: region_of(region),
                label: if region.len() == 1 {
                    format!("n{}", member.node)
                } else {
                    format!("{reached}/{}", region.len())
                },
                class: indicator_class(region, |m| propagation.has_reached(m)),
                radius,
                position: self.point(distance, offset),
                line_start: self.point(distance * scale, offset * scale),
            });
        }
        markers
    }
}
