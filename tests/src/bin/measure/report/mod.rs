//! Keeps the results as JSON, and generates the tables and plots of `docs/performance.md` from them.

mod plots;
pub(crate) mod tables;

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};

use crate::{
    built_in_client::ClientComparison,
    comparison::{
        rounds::Measurement,
        workloads::{self, HEADLINE_STEPS, Workload},
    },
    soak::Soak,
};

const PAGE: &str = "performance.md";
const RESULTS: &str = "performance/results.json";

/// The steps with a curve, and their horizontal axes.
const CURVES: [(&str, &str); 3] = [
    ("connections", "connections"),
    ("record-size", "bytes per record"),
    ("active-partitions", "partitions in use"),
];

type Measured<'a> = (&'a Workload, &'a Measurement);

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Report {
    /// By the title of the workload.
    pub(crate) workloads: BTreeMap<String, Measurement>,
    pub(crate) soak: Option<Soak>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) built_in_client: Option<ClientComparison>,
    #[serde(skip)]
    directory: PathBuf,
}

impl Report {
    /// Reads the earlier results. Those of smoke runs are in `target/smoke`.
    pub(crate) fn open(is_smoke: bool) -> io::Result<Self> {
        let directory = root().join(if is_smoke { "target/smoke" } else { "docs" });
        let earlier = match fs::read(directory.join(RESULTS)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Self::default(),
            json => serde_json::from_slice(&json?)?,
        };
        Ok(Self { directory, ..earlier })
    }

    /// Replaces the JSON atomically, and then generates the page.
    pub(crate) fn save(&self) -> io::Result<()> {
        fs::create_dir_all(self.directory.join("performance"))?;
        let file = self.directory.join(RESULTS);
        fs::write(file.with_extension("tmp"), serde_json::to_string_pretty(self)? + "\n")?;
        fs::rename(file.with_extension("tmp"), file)?;
        let mut page = fs::read_to_string(root().join("docs").join(PAGE))?;
        for (name, text) in self.sections()? {
            page = replace_section(&page, name, &text)
                .ok_or_else(|| io::Error::other(format!("{PAGE} lacks the markers of {name}")))?;
        }
        fs::write(self.directory.join(PAGE), page)
    }

    fn sections(&self) -> io::Result<[(&'static str, String); 9]> {
        let workloads = workloads::all();
        let all: Vec<Measured> = workloads
            .iter()
            .filter_map(|workload| Some((workload, self.workloads.get(&workload.title)?)))
            .collect();
        let select = |wanted: &dyn Fn(&Workload) -> bool| -> Vec<Measured> {
            all.iter().copied().filter(|(workload, _)| wanted(workload)).collect()
        };
        let headline = select(&|workload| HEADLINE_STEPS.contains(&workload.step));
        let further =
            select(&|workload| !HEADLINE_STEPS.contains(&workload.step) && workload.point.is_none());
        let mut curves = String::new();
        for (step, axis) in CURVES {
            let points = select(&|workload| workload.step == step);
            curves += &self.image(
                step,
                &format!("The next table as curves over the {axis}"),
                plots::curves(axis, &points),
            )?;
            curves += &tables::comparison(&points);
        }
        let soak = match &self.soak {
            Some(soak) => {
                tables::soak(soak)
                    + &self.image(
                        "soak",
                        "Memory, descriptors and latency during the soak",
                        plots::soak(soak),
                    )?
            }
            None => String::new(),
        };
        Ok([
            (
                "headline",
                self.image("ratios", "The ratios of the next table", plots::ratios(&headline))?
                    + &tables::comparison(&headline),
            ),
            ("limits", tables::limits(&all)),
            ("further", tables::comparison(&further)),
            ("curves", curves),
            ("soak", soak),
            (
                "built-in-client",
                self.built_in_client.as_ref().map(tables::built_in_client).unwrap_or_default(),
            ),
            ("hardware", tables::hardware(&all)),
            ("settings", tables::settings()),
            ("commands", tables::commands(&all)),
        ])
    }

    /// Writes a plot, and returns its Markdown.
    fn image(&self, name: &str, description: &str, svg: plots::Svg) -> io::Result<String> {
        let Some(svg) = svg.map_err(io::Error::other)? else { return Ok(String::new()) };
        let path = format!("performance/{name}.svg");
        fs::write(self.directory.join(&path), svg)?;
        Ok(format!("![{description}]({path})\n\n"))
    }
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn replace_section(page: &str, name: &str, text: &str) -> Option<String> {
    let (begin, end) = (format!("<!-- begin {name} -->"), format!("<!-- end {name} -->"));
    let (before, rest) = page.split_once(&begin)?;
    let (_, after) = rest.split_once(&end)?;
    let text = if text.is_empty() { "Not measured." } else { text.trim_end() };
    Some(format!("{before}{begin}\n\n{text}\n\n{end}{after}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_is_generated_from_the_stored_results() {
        let directory = tempfile::tempdir().unwrap();
        Report { directory: directory.path().to_owned(), ..Report::open(false).unwrap() }.save().unwrap();
        let [generated, stored] =
            [directory.path(), &root().join("docs")].map(|docs| fs::read(docs.join(PAGE)).unwrap());
        assert!(generated == stored, "{PAGE} is out of date: run `make bench STEPS=render`");
    }
}
