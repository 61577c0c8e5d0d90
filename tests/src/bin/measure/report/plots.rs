//! The SVG plots. They have no background, and their colours have contrast on both a light and a dark page.

use std::{io, ops::Range};

use plotters::{
    coord::Shift,
    prelude::*,
    style::text_anchor::{HPos, Pos, VPos},
};

use super::{
    Measured,
    rows::{self, PAIRS},
    tables::number,
};
use crate::{
    comparison::{contender::Contender, loads::MEMORY, workloads::unit},
    soak::{CHECKS, ELAPSED, Soak},
};

/// `None` if there is nothing to draw.
pub(super) type Svg = Drawn<Option<String>>;
type Drawn<T = ()> = Result<T, DrawingAreaErrorKind<io::Error>>;
type Area<'a> = DrawingArea<SVGBackend<'a>, Shift>;

const WIDTH: u32 = 860;
const LEGEND_HEIGHT: u32 = 30;
const INK: RGBColor = RGBColor(122, 128, 136);
/// In the order of [`PAIRS`].
const COLORS: [RGBColor; 3] = [RGBColor(47, 129, 247), RGBColor(0, 158, 115), RGBColor(213, 94, 0)];
const LABEL_WIDTH: i32 = 440;

/// Draws a bar from 1 to each ratio, on a logarithmic axis. Kafka's memory follows from its settings, and is left out.
pub(super) fn ratios(measured: &[Measured]) -> Svg {
    let rows = rows::by_pair(measured).into_iter().filter(|row| row.figure != MEMORY);
    let rows: Vec<_> = rows.filter_map(|row| Some((row, row.ratio()?))).collect();
    if rows.is_empty() {
        return Ok(None);
    }
    let range = logarithmic_range(rows.iter().map(|(_, ratio)| *ratio).chain([0.6, 2.0]));
    draw(80 + 26 * rows.len() as u32, &PAIRS.map(|pair| pair.name), |area| {
        let mut chart = ChartBuilder::on(area)
            .margin_left(LABEL_WIDTH + 10)
            .margin_right(40)
            .x_label_area_size(45)
            .build_cartesian_2d(range.log_scale(), 0.0..rows.len() as f64)?;
        let mut mesh = chart.configure_mesh();
        mesh.disable_y_mesh()
            .axis_style(INK)
            .label_style(font())
            .bold_line_style(INK.mix(0.3))
            .light_line_style(TRANSPARENT);
        mesh.x_desc("times as good as Kafka").x_label_formatter(&tick).draw()?;
        for (at, (row, ratio)) in rows.iter().rev().enumerate() {
            let (middle, title) = (at as f64 + 0.5, format!("{}: {}", row.workload.title, unit(row.figure)));
            let height = chart.backend_coord(&(1.0, middle)).1 - area.get_base_pixel().1;
            area.draw_text(&title, &font().pos(Pos::new(HPos::Right, VPos::Center)), (LABEL_WIDTH, height))?;
            let color = COLORS[PAIRS.iter().position(|pair| *pair == row.pair).unwrap_or(0)];
            chart.draw_series([Rectangle::new(
                [(1.0, middle - 0.35), (*ratio, middle + 0.35)],
                color.filled(),
            )])?;
            chart.draw_series([Text::new(number(*ratio), (ratio.max(1.0) * 1.05, middle), font())])?;
        }
        Ok(())
    })
}

pub(super) fn soak(soak: &Soak) -> Svg {
    let Some(last) = soak.samples.last() else { return Ok(None) };
    draw(580, &[Contender::Synced.name()], |area| {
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

/// Draws `content` below a legend of the first colours.
fn draw(height: u32, names: &[&str], content: impl FnOnce(&Area) -> Drawn) -> Svg {
    let mut svg = String::new();
    {
        let root = SVGBackend::with_string(&mut svg, (WIDTH, height)).into_drawing_area();
        let (legend, area) = root.split_vertically(LEGEND_HEIGHT);
        for ((name, color), left) in names.iter().zip(COLORS).zip((90..).step_by(180)) {
            legend.draw(&Rectangle::new([(left, 9), (left + 12, 21)], color.filled()))?;
            legend.draw_text(name, &font(), (left + 18, 15))?;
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
