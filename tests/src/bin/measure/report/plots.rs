//! The SVG plots. They have no background, and their colours have contrast on both a light and a dark page.

use std::{io, ops::Range};

use plotters::{
    coord::Shift,
    prelude::*,
    style::text_anchor::{HPos, Pos, VPos},
};

use super::{Measured, tables::number};
use crate::{
    comparison::{contender::Contender, workloads::Row},
    soak::{CHECKS, ELAPSED, Soak},
};

/// `None` if there is nothing to draw.
pub(super) type Svg = Drawn<Option<String>>;
type Drawn<T = ()> = Result<T, DrawingAreaErrorKind<io::Error>>;
type Area<'a> = DrawingArea<SVGBackend<'a>, Shift>;

const WIDTH: u32 = 860;
const LEGEND_HEIGHT: u32 = 30;
const INK: RGBColor = RGBColor(122, 128, 136);
/// In the order of [`Contender::BROKERS`].
const COLORS: [RGBColor; 4] =
    [RGBColor(47, 129, 247), RGBColor(0, 158, 115), RGBColor(213, 94, 0), RGBColor(204, 121, 167)];

/// Draws a bar from 1 to each ratio, on a logarithmic axis.
pub(super) fn ratios(measured: &[Measured]) -> Svg {
    let mut rows = Vec::new();
    for (workload, measurement) in measured {
        for row in &workload.rows {
            let ratios = [Contender::Synced, Contender::Replicated]
                .map(|ours| measurement.ratio(ours, row.figure).filter(|ratio| ratio.is_normal()));
            rows.push((format!("{}: {}", workload.title, row.unit()), ratios));
        }
    }
    if rows.is_empty() {
        return Ok(None);
    }
    let range = logarithmic_range(rows.iter().flat_map(|(_, ratios)| *ratios).flatten().chain([1.0]));
    draw(90 + 36 * rows.len() as u32, 2, |area| {
        let mut chart = ChartBuilder::on(area)
            .margin_left(370)
            .margin_right(30)
            .x_label_area_size(45)
            .build_cartesian_2d(range.log_scale(), 0.0..rows.len() as f64)?;
        let mut mesh = chart.configure_mesh();
        mesh.disable_y_mesh()
            .axis_style(INK)
            .label_style(font())
            .bold_line_style(INK.mix(0.3))
            .light_line_style(TRANSPARENT);
        mesh.x_desc("times as good as Kafka's best round").x_label_formatter(&tick).draw()?;
        for (at, (title, ratios)) in rows.iter().rev().enumerate() {
            let middle = at as f64 + 0.5;
            let height = chart.backend_coord(&(1.0, middle)).1 - area.get_base_pixel().1;
            area.draw_text(title, &font().pos(Pos::new(HPos::Right, VPos::Center)), (360, height))?;
            for ((ratio, color), side) in ratios.iter().zip(COLORS).zip([0.38, -0.38]) {
                let Some(ratio) = *ratio else { continue };
                chart
                    .draw_series([Rectangle::new([(1.0, middle), (ratio, middle + side)], color.filled())])?;
                chart.draw_series([Text::new(
                    number(ratio),
                    (ratio.max(1.0) * 1.05, middle + side / 2.0),
                    font(),
                )])?;
            }
        }
        Ok(())
    })
}

/// Draws the first two figures of a step side by side.
pub(super) fn curves(axis: &str, points: &[Measured]) -> Svg {
    let Some((first, _)) = points.first() else { return Ok(None) };
    draw(340, COLORS.len(), |area| {
        let panels = area.split_evenly((1, first.rows.len().min(2)));
        panels.iter().zip(&first.rows).try_for_each(|(panel, row)| curve(panel, axis, *row, points))
    })
}

fn curve(area: &Area, axis: &str, row: Row, points: &[Measured]) -> Drawn {
    let lines = Contender::BROKERS.map(|contender| {
        let point = |(workload, measurement): &Measured| {
            Some((f64::from(workload.point?), measurement.value(contender, row.figure)?))
        };
        points.iter().filter_map(point).filter(|(_, y)| *y > 0.0).collect::<Vec<_>>()
    });
    let horizontal = logarithmic_range(lines.iter().flatten().map(|point| point.0));
    let vertical = logarithmic_range(lines.iter().flatten().map(|point| point.1));
    // Whole decades, so that the axis has labels.
    let vertical =
        10_f64.powf(vertical.start.log10().floor()) * 0.99..10_f64.powf(vertical.end.log10().ceil()) * 1.01;
    let mut chart = frame(area).build_cartesian_2d(horizontal.log_scale(), vertical.log_scale())?;
    let mut mesh = chart.configure_mesh();
    mesh.axis_style(INK).label_style(font()).bold_line_style(INK.mix(0.3)).light_line_style(INK.mix(0.1));
    mesh.x_desc(axis).y_desc(row.unit()).x_label_formatter(&tick).y_label_formatter(&tick).draw()?;
    for (line, color) in lines.into_iter().zip(COLORS) {
        chart.draw_series(LineSeries::new(line, color.filled().stroke_width(2)).point_size(4))?;
    }
    Ok(())
}

pub(super) fn soak(soak: &Soak) -> Svg {
    let Some(last) = soak.samples.last() else { return Ok(None) };
    draw(580, 1, |area| {
        for (panel, check) in area.split_evenly((2, 2)).iter().zip(CHECKS) {
            let line = soak.samples.iter().map(|sample| (sample[ELAPSED] / 60.0, sample[check.figure]));
            let top = line.clone().map(|point| point.1).fold(1.0, f64::max) * 1.15;
            let mut chart = frame(panel).build_cartesian_2d(0.0..last[ELAPSED] / 60.0, 0.0..top)?;
            let mut mesh = chart.configure_mesh();
            mesh.axis_style(INK)
                .label_style(font())
                .bold_line_style(INK.mix(0.3))
                .max_light_lines(0)
                .x_labels(7)
                .y_labels(6);
            mesh.x_desc("minutes")
                .y_desc(check.title)
                .x_label_formatter(&tick)
                .y_label_formatter(&tick)
                .draw()?;
            chart.draw_series(LineSeries::new(line, COLORS[0].stroke_width(2)))?;
        }
        Ok(())
    })
}

/// Draws `content` below a legend of the first `contenders`.
fn draw(height: u32, contenders: usize, content: impl FnOnce(&Area) -> Drawn) -> Svg {
    let mut svg = String::new();
    {
        let root = SVGBackend::with_string(&mut svg, (WIDTH, height)).into_drawing_area();
        let (legend, area) = root.split_vertically(LEGEND_HEIGHT);
        for ((contender, color), left) in
            Contender::BROKERS.iter().zip(COLORS).zip((90..).step_by(180)).take(contenders)
        {
            legend.draw(&Rectangle::new([(left, 9), (left + 12, 21)], color.filled()))?;
            legend.draw_text(contender.name(), &font(), (left + 18, 15))?;
        }
        content(&area)?;
        root.present()?;
    }
    Ok(Some(svg))
}

fn frame<'a, 'b>(area: &'a Area<'b>) -> ChartBuilder<'a, 'static, SVGBackend<'b>> {
    let mut builder = ChartBuilder::on(area);
    builder.margin(10).margin_right(20).x_label_area_size(42).y_label_area_size(85);
    builder
}

fn logarithmic_range(values: impl Iterator<Item = f64> + Clone) -> Range<f64> {
    values.clone().reduce(f64::min).unwrap_or(1.0) / 1.2..values.reduce(f64::max).unwrap_or(1.0) * 1.2
}

fn font() -> TextStyle<'static> {
    ("sans-serif", 16).into_font().color(&INK).pos(Pos::new(HPos::Left, VPos::Center))
}

fn tick(value: &f64) -> String {
    if *value < 100.0 { ((value * 1e3).round() / 1e3).to_string() } else { number(*value) }
}
