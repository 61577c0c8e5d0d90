//! Runs a submitted form once. A browser repeats it after a double click or a reload, and by itself when a connection breaks.

use std::{
    cell::RefCell,
    collections::VecDeque,
    hash::{BuildHasher as _, RandomState},
    rc::Rc,
};

use tokio::sync::OnceCell;

use super::visit::{Mode, Visit};
use crate::{
    action::{Action, Done},
    error::Error,
    ui::Form,
};

/// A repetition follows within seconds, in which people submit far fewer forms.
const RESULTS_MAX: usize = 256;

/// Empty while the action runs.
type SharedResult = Rc<OnceCell<Result<Done, Error>>>;

#[derive(Default)]
pub(super) struct Submissions {
    hasher: RandomState,
    /// By the hash of the submission, the newest first.
    results: RefCell<VecDeque<(u64, SharedResult)>>,
}

impl Submissions {
    /// Checks the confirmation. Then runs the action, or returns the result of the same form with the same input. That includes a
    /// failure, whose outcome may be unknown. The form that shows the failure has a new id.
    pub(super) async fn run(&self, visit: &mut Visit, action: &'static Action) -> Result<Done, Error> {
        let params = visit.params.clone();
        visit.compute(move || action.check_confirmation(&params)).await??;
        let shared =
            if visit.params.has(Form::ID_FIELD) { self.result_of(visit).await? } else { Rc::default() };
        let mut own = None;
        let run = async { short_copy(own.insert(visit.run(Mode::Complete, action.run).await)) };
        let first = shared.get_or_init(|| run).await;
        own.unwrap_or_else(|| short_copy(first))
    }

    async fn result_of(&self, visit: &Visit) -> Result<SharedResult, Error> {
        let (hasher, params) = (self.hasher.clone(), visit.params.clone());
        let input = visit.compute(move || hasher.hash_one(Vec::from_iter(params.pairs()))).await?;
        let hash = self.hasher.hash_one((&visit.session.user, visit.request.path(), input));
        let mut results = self.results.borrow_mut();
        if let Some((_, result)) = results.iter().find(|(other, _)| *other == hash) {
            return Ok(result.clone());
        }
        let result = SharedResult::default();
        results.push_front((hash, result.clone()));
        results.truncate(RESULTS_MAX);
        Ok(result)
    }
}

/// An error may quote megabytes of input.
fn short_copy(result: &Result<Done, Error>) -> Result<Done, Error> {
    result.as_ref().cloned().map_err(|error| Error { message: error.line(), ..*error })
}
