//! Lays the map out. Distance is time: a region stands as far from the shore of home as the change
//! took to get there. Each region has a lane of its own, so that labels never meet.

use std::time::Duration;

use askama::Template;

use super::Journey;
use crate::{
    node::Member,
    pulse::{mark, region_of},
    words::span,
};

/// The rings between the shore and the furthest region.
const RINGS: u32 = 6;
/// Nodes of home that are drawn. The table has all.
const HOME_NODES_MAX: usize = 3;

type Point = (f64, f64);

/// One drawing. Home lies at the left, or on a phone at the top.
#[derive(Template)]
#[template(path = "parts/sea.html")]
pub(super) struct Sea<'a> {
    journey: &'a Journey,
    is_upright: bool,
    /// The size of the drawing away from home, and across the lanes.
    size: Point,
    /// The radius of home, and that of the last ring.
    shore: f64,
    horizon: f64,
    /// The time between two rings.
    step: Duration,
}

/// A node of home, or another region with its slowest node.
struct Spot<'a> {
    member: &'a Member,
    region: &'a str,
    label: String,
    class: &'static str,
    radius: f64,
    at: Point,
    /// The point of the shore that is nearest to it.
    harbour: Point,
}

/// The least round time of which [`RINGS`] reach as far as `furthest`.
fn step_for(furthest: Duration) -> Duration {
    let round = (0..9).flat_map(|power| [1, 2, 3, 5].map(|digit| digit * 10_u64.pow(power)));
    round.map(Duration::from_millis).find(|step| *step * RINGS >= furthest).unwrap_or(furthest)
}

impl Journey {
    fn abroad(&self) -> impl Iterator<Item = &[Member]> {
        self.pulse.regions().filter(|region| region_of(region) != self.pulse.home)
    }

    /// The time at which a node is drawn: its arrival, or else its usual distance.
    fn place(&self, member: &Member) -> Option<Duration> {
        self.arrival(member).or(self.distance(member))
    }
}

impl<'a> Sea<'a> {
    pub(super) fn new(journey: &'a Journey, is_upright: bool) -> Self {
        let lanes = journey.abroad().map(|_| 1.0).sum::<f64>().max(2.0);
        let furthest = journey.abroad().flatten().filter_map(|member| journey.place(member)).max();
        let across = if is_upright { lanes * 195.0 } else { 120.0 + lanes * 140.0 };
        // The shore must cross every lane.
        let shore = (across / 2.0).max(if is_upright { 0.0 } else { 310.0 });
        let (water, labels) = if is_upright { (220.0, 100.0) } else { (840.0, 230.0) };
        Self {
            journey,
            is_upright,
            size: (shore + water + labels, across),
            shore,
            horizon: shore + water,
            step: step_for(furthest.unwrap_or_default()),
        }
    }

    /// Turns a distance from home's centre and an offset across the lanes into x and y.
    fn point(&self, away: f64, offset: f64) -> Point {
        let (away, across) = (away.round(), (self.size.1 / 2.0 + offset).round());
        if self.is_upright { (across, away) } else { (away, across) }
    }

    fn corner(&self) -> Point {
        self.point(self.size.0, self.size.1 / 2.0)
    }

    fn radius(&self, time: Duration) -> f64 {
        (self.shore + (self.horizon - self.shore) * time.div_duration_f64(self.step * RINGS))
            .round()
    }

    /// Each ring's radius, its label, and the place of that.
    fn rings(&self) -> Vec<(f64, String, Point)> {
        let offset = if self.is_upright { 0.0 } else { self.size.1 / 2.0 - 14.0 };
        let ring = |number| {
            let radius = self.radius(self.step * number);
            (
                radius,
                span(self.step * number),
                self.point((radius.powi(2) - offset.powi(2)).sqrt() - 6.0, offset),
            )
        };
        (1..=RINGS).map(ring).collect()
    }

    fn home(&self) -> Vec<Spot<'a>> {
        let (journey, pulse) = (self.journey, &self.journey.pulse);
        let (away, gap) = if self.is_upright { (74.0, 100.0) } else { (74.0, 66.0) };
        let offsets: [f64; HOME_NODES_MAX] = [-gap, 0.0, gap];
        let spot = |(member, offset): (&'a Member, f64)| {
            let (at, class) =
                (self.point(away, offset), mark(core::slice::from_ref(member), |m| journey.has(m)));
            Spot {
                member,
                region: "",
                label: format!("n{}", member.node),
                class,
                radius: 0.0,
                at,
                harbour: at,
            }
        };
        pulse.members.iter().filter(|m| m.region == pulse.home).zip(offsets).map(spot).collect()
    }

    fn spots(&self) -> Vec<Spot<'a>> {
        let (journey, mut spots) = (self.journey, self.home());
        let (margin, lane) = if self.is_upright { (-7.0, 202.0) } else { (60.0, 140.0) };
        for (number, region) in (0..).zip(journey.abroad()) {
            let slowest =
                region.iter().max_by_key(|m| (!journey.has(m), m.silent, journey.place(m)));
            let Some(member) = slowest else { continue };
            let radius = journey.place(member).map_or(self.horizon, |time| self.radius(time));
            let offset = margin + (f64::from(number) + 0.5) * lane - self.size.1 / 2.0;
            let (away, share) = ((radius.powi(2) - offset.powi(2)).sqrt(), self.shore / radius);
            let reached = region.iter().filter(|m| journey.has(m)).count();
            spots.push(Spot {
                member,
                region: region_of(region),
                label: if region.len() == 1 {
                    format!("n{}", member.node)
                } else {
                    format!("{reached}/{}", region.len())
                },
                class: mark(region, |m| journey.has(m)),
                radius,
                at: self.point(away, offset),
                harbour: self.point(away * share, offset * share),
            });
        }
        spots
    }
}
