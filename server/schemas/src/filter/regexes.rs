//! The regular expressions of a filter, compiled once and within limits. CEL's own `matches` compiles for each record.

use cel::{
    Env, ExecutionError,
    common::{
        types::{CelBool, DYN_TYPE},
        value::CowVal,
    },
};
use regex::{RegexBuilder, bytes};

use super::functions::{MATCHES, text, wrong_types};

const REGEXES_MAX: usize = 8;
/// Folding the case of a class such as `\p{Any}` visits a million characters, which takes milliseconds.
const FOLDED_CLASSES_MAX: usize = 8;
/// The sizes by which a compiled expression is classified. The last is its limit.
const SIZES: [usize; 5] = [2 << 10, 8 << 10, 32 << 10, 128 << 10, 1 << 20];
/// A match cannot be interrupted, and at worst takes time for each state and each byte. This limits their product.
const WORK_MAX: usize = 1 << 31;

#[derive(Default)]
pub(super) struct Regexes {
    count: usize,
    folded_classes: usize,
}

impl Regexes {
    /// Adds a function that matches its argument against `pattern`, and returns its name.
    pub(super) fn add(&mut self, env: &mut Env, pattern: &str) -> Result<String, String> {
        let folded = folded_classes(pattern);
        (self.count, self.folded_classes) = (self.count + 1, self.folded_classes + folded);
        if self.count > REGEXES_MAX {
            return Err(format!("more than {REGEXES_MAX} regular expressions"));
        }
        if self.folded_classes > FOLDED_CLASSES_MAX {
            return Err(format!("more than {FOLDED_CLASSES_MAX} classes of Unicode characters ignore case"));
        }
        let [.., size_max] = SIZES;
        let regex = RegexBuilder::new(pattern).size_limit(size_max).build().map_err(|error| {
            let message = error.to_string();
            format!("invalid regular expression: {}", message.rsplit("error: ").next().unwrap_or_default())
        })?;
        // A class of Unicode has many states, of which few are active at a time. So the size for ASCII counts if there is one.
        let fits = |size, unicode| {
            bytes::RegexBuilder::new(pattern).unicode(unicode).size_limit(size).build().is_ok()
        };
        let size = SIZES.into_iter().find(|size| fits(*size, false) || (folded <= 2 && fits(*size, true)));
        let (name, bytes_max) = (format!("@{MATCHES}{}", self.count), WORK_MAX / size.unwrap_or(size_max));
        let added = env.add_overload_with(&name, &name, vec![DYN_TYPE], move |arguments| {
            let text = text(&arguments, 0).ok_or_else(|| wrong_types(MATCHES, &arguments))?;
            if text.len() > bytes_max {
                let reason = format!("this pattern takes at most {bytes_max} bytes");
                return Err(ExecutionError::function_error(MATCHES, reason));
            }
            Ok(CowVal::owned(CelBool::from(regex.is_match(text))))
        });
        added.map(|()| name).map_err(|error| error.to_string())
    }
}

/// Returns an upper bound of the classes that ignore case and may reach beyond ASCII.
fn folded_classes(pattern: &str) -> usize {
    let has_flag = |rest: &str| rest.trim_start_matches(['m', 's', 'x', 'u', 'U', 'R', '-']).starts_with('i');
    let in_classes = pattern.split_once('[').map_or("", |(_, rest)| rest);
    let count =
        |text: &str, parts: &[&str]| parts.iter().map(|part| text.matches(part).count()).sum::<usize>();
    let named = count(pattern, &[r"\p", r"\P"]);
    let wide = count(in_classes, &["^", r"\w", r"\W", r"\S", r"\D", r"\x", r"\u", r"\U"]);
    if !pattern.split('?').skip(1).any(has_flag) || (named + wide == 0 && in_classes.is_ascii()) {
        return 0;
    }
    named + count(pattern, &["[", "&&", "--", "~~"])
}
