//! Line charts in SVG. Only the lines are stretched to the width of the card, so labels keep their size on any screen.

use std::time::Duration;

use maud::{Markup, html};

use super::blocks::card;
use super::format::{byte_rate, decimal, duration, millis, rate};
use super::user_text::{plain, text};

/// The time axis grows from this length with the samples.
const WINDOW_MIN_MS: u64 = 20_000;
/// A longer axis has whole minutes, so that its labels are short and rarely change.
const MINUTE_MS: u64 = 60_000;
/// The width and height of the coordinates of the lines.
const GRID: f64 = 1000.0;

#[derive(Clone, Copy)]
pub enum Unit {
    Count,
    Rate,
    ByteRate,
    Millis,
}

/// One line of a chart. There are styles for six.
pub struct Series<'a> {
    pub name: &'a str,
    /// Times in milliseconds, ascending, with their values. `None` interrupts the line.
    pub points: Vec<(i64, Option<f64>)>,
}

/// A card with a chart that ends at the newest sample, and a legend with the newest values.
pub fn chart(title: &str, unit: Unit, series: &[Series<'_>]) -> Markup {
    let axes = Axes::new(unit, series);
    let has_values = series.iter().any(|series| series.peak().is_some());
    let ago = |ms: u64| format!("−{}", duration(Duration::from_secs(ms / 1000)));
    let summaries: Vec<_> = series.iter().map(|series| series.summary(unit)).collect();
    let body = html! {
        svg.chart role="img" aria-label={ (plain(title)) ". " (summaries.join(" ")) } {
            @for (y, share) in [("0", 1.0), ("50%", 0.5), ("100%", 0.0)] {
                line x2="100%" y1=(y) y2=(y) {}
                @if has_values { text x="-8" y=(y) dy="4" text-anchor="end" { (unit.format(Some(axes.top * share))) } }
            }
            text y="100%" dy="20" { (ago(axes.window_ms)) }
            text x="50%" y="100%" dy="20" text-anchor="middle" { (ago(axes.window_ms / 2)) }
            text x="100%" y="100%" dy="20" text-anchor="end" { "now" }
            @if !has_values { text x="50%" y="30%" text-anchor="middle" { "No samples yet" } }
            svg viewBox={ "0 0 " (GRID) " " (GRID) } preserveAspectRatio="none" {
                @for (index, series) in series.iter().enumerate() {
                    @let (line, area) = axes.paths(series);
                    g.series { @if index == 0 { path.area d=(area) {} } path.line d=(line) {} }
                }
            }
        }
        ul.legend {
            @for series in series {
                li.series {
                    svg aria-hidden="true" { path.line d="M1 4h18" {} }
                    (text(series.name)) " " strong { (unit.format(series.newest())) }
                }
            }
        }
    };
    card(title, body)
}

impl Unit {
    fn format(self, value: Option<f64>) -> String {
        match (self, value) {
            (_, None) => "–".to_owned(),
            (Self::Count, Some(value)) => decimal(value),
            (Self::Rate, Some(value)) => rate(value),
            (Self::ByteRate, Some(value)) => byte_rate(value),
            (Self::Millis, Some(value)) => millis(value),
        }
    }

    /// The top of an axis that includes `peak`. It is round in this unit, and so is its half.
    fn ceiling(self, peak: f64) -> f64 {
        let peak = peak.max(2.0);
        if matches!(self, Self::ByteRate) {
            return peak.log2().ceil().exp2();
        }
        let step = 2.0 * 10_f64.powf(peak.log10().floor());
        (peak / step).ceil() * step
    }
}

impl Series<'_> {
    fn newest(&self) -> Option<f64> {
        self.points.last().and_then(finite)
    }

    fn peak(&self) -> Option<f64> {
        self.points.iter().filter_map(finite).reduce(f64::max)
    }

    /// The text alternative of the line.
    fn summary(&self, unit: Unit) -> String {
        format!(
            "{}: now {}, peak {}.",
            plain(self.name),
            unit.format(self.newest()),
            unit.format(self.peak())
        )
    }
}

fn finite(point: &(i64, Option<f64>)) -> Option<f64> {
    point.1.filter(|value| value.is_finite())
}

struct Axes {
    end_ms: i64,
    window_ms: u64,
    top: f64,
}

impl Axes {
    fn new(unit: Unit, series: &[Series<'_>]) -> Self {
        let start_ms = series.iter().filter_map(|series| Some(series.points.first()?.0)).min().unwrap_or(0);
        let end_ms = series.iter().filter_map(|series| Some(series.points.last()?.0)).max().unwrap_or(0);
        let peak = series.iter().filter_map(Series::peak).fold(0.0, f64::max);
        let window_ms = match end_ms.abs_diff(start_ms) {
            short @ ..MINUTE_MS => short.max(WINDOW_MIN_MS),
            long => long.checked_next_multiple_of(MINUTE_MS).unwrap_or(long),
        };
        Self { end_ms, window_ms, top: unit.ceiling(peak) }
    }

    /// The SVG paths of a line and of the area below it.
    fn paths(&self, series: &Series<'_>) -> (String, String) {
        let x = |time_ms| (GRID - GRID * self.end_ms.abs_diff(time_ms) as f64 / self.window_ms as f64) as u16;
        let y = |value: f64| (GRID - GRID * value.max(0.0) / self.top) as u16;
        let (mut line, mut area) = (String::new(), String::new());
        for run in series.points.split(|point| finite(point).is_none()) {
            let Some(&(start_ms, _)) = run.first() else { continue };
            let points = Vec::from_iter(run.iter().filter_map(|point| Some((x(point.0), y(point.1?)))));
            // The ends of a level stretch are enough, which keeps the page of an idle cluster small.
            let ends = points
                .chunk_by(|one, next| one.1 == next.1)
                .flat_map(|level| level.first().into_iter().chain(level.last().filter(|_| level.len() > 1)));
            let points: String = ends.map(|(x, y)| format!("{x},{y} ")).collect();
            // A segment without length draws a single sample as a dot.
            line += &format!("M{points}h0");
            area += &format!("M{points}V{GRID}H{}z", x(start_ms));
        }
        (line, area)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn render(points: &[(i64, Option<f64>)]) -> String {
        chart("Lag", Unit::Count, &[Series { name: "orders", points: points.to_vec() }]).0
    }

    #[test]
    fn a_missing_sample_is_a_gap_and_not_zero() {
        let html = render(&[(0, Some(0.0)), (5_000, Some(40.0)), (10_000, None), (20_000, Some(20.0))]);
        assert!(html.contains(r#"d="M0,1000 250,0 h0M1000,500 h0""#), "{html}");
        assert!(html.contains("Lag. orders: now 20, peak 40."), "{html}");
    }

    #[test]
    fn a_level_stretch_has_only_its_ends() {
        let html = render(&[0, 5_000, 10_000, 20_000].map(|time_ms| (time_ms, Some(0.0))));
        assert!(html.contains(r#"d="M0,1000 1000,1000 h0""#), "{html}");
    }

    #[test]
    fn the_axis_ends_at_a_round_value() {
        assert_eq!(
            [0.0, 7.0, 81.0, 2_001.0].map(|peak| Unit::Rate.ceiling(peak)),
            [2.0, 8.0, 100.0, 4_000.0]
        );
        assert_eq!(Unit::ByteRate.ceiling(1_000.0), 1_024.0);
        assert!(render(&[(0, None), (290_000, None)]).contains("−5 min<"));
    }

    #[test]
    fn a_chart_without_finite_values_is_empty() {
        for points in [&[][..], &[(i64::MIN, Some(f64::NAN)), (i64::MAX, Some(f64::INFINITY))]] {
            let html = render(points);
            assert!(html.contains("No samples yet") && !html.contains("NaN"), "{html}");
        }
    }
}
