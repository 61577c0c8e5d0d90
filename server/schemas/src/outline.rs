//! Limits a template to what fits into a form.

const DEPTH_MAX: usize = 8;
const RECORDS_MAX: usize = 500;

/// The records of a template so far.
#[derive(Default)]
pub(crate) struct Outline {
    enclosing: Vec<String>,
    count: usize,
}

impl Outline {
    /// Builds a record of the type `name`. Returns `None` where that recurs, and beyond the limits.
    pub(crate) fn within<T>(&mut self, name: &str, build: impl FnOnce(&mut Self) -> T) -> Option<T> {
        if self.count == RECORDS_MAX
            || self.enclosing.len() == DEPTH_MAX
            || self.enclosing.iter().any(|outer| outer == name)
        {
            return None;
        }
        self.count += 1;
        self.enclosing.push(name.to_owned());
        let built = build(self);
        self.enclosing.pop();
        Some(built)
    }
}
