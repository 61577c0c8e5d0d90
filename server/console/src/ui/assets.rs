//! The files of `assets`, embedded in the binary.

const CSS: &str = "text/css; charset=utf-8";
const JAVASCRIPT: &str = "text/javascript; charset=utf-8";

/// Returns the content type and the content of `/assets/NAME`.
pub fn asset(name: &str) -> Option<(&'static str, &'static str)> {
    Some(match name {
        // One response for all, because style sheets delay the first paint.
        "console.css" => (
            CSS,
            concat!(
                include_str!("../../assets/theme.css"),
                include_str!("../../assets/layout.css"),
                include_str!("../../assets/blocks.css"),
                include_str!("../../assets/table.css"),
                include_str!("../../assets/controls.css"),
            ),
        ),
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
