//! The files of `assets`, embedded in the binary.

use std::sync::LazyLock;

const CSS: &str = "text/css; charset=utf-8";
const JAVASCRIPT: &str = "text/javascript; charset=utf-8";

/// One response for all and without indentation, because style sheets delay the first paint.
static STYLE_SHEET: LazyLock<String> = LazyLock::new(|| {
    let files = concat!(
        include_str!("../../assets/theme.css"),
        include_str!("../../assets/layout.css"),
        include_str!("../../assets/blocks.css"),
        include_str!("../../assets/table.css"),
        include_str!("../../assets/controls.css"),
    );
    files.split_inclusive('\n').map(str::trim_start).collect()
});

/// Returns the content type and the content of `/assets/NAME`.
pub fn asset(name: &str) -> Option<(&'static str, &'static str)> {
    Some(match name {
        "console.css" => (CSS, STYLE_SHEET.as_str()),
        "records.css" => (CSS, include_str!("../../assets/records.css")),
        "command.js" => (JAVASCRIPT, include_str!("../../assets/command.js")),
        "console.js" => (JAVASCRIPT, include_str!("../../assets/console.js")),
        "patch.js" => (JAVASCRIPT, include_str!("../../assets/patch.js")),
        "records.js" => (JAVASCRIPT, include_str!("../../assets/records.js")),
        "stream.js" => (JAVASCRIPT, include_str!("../../assets/stream.js")),
        "icon.svg" => ("image/svg+xml", include_str!("../../assets/icon.svg")),
        _ => return None,
    })
}
