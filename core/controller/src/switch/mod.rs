//! Decisions about a [switch](quorate_metadata::switch) of the consensus backend.

mod preparation;
mod requests;
mod voters;

#[cfg(test)]
mod preparation_test;
#[cfg(test)]
mod requests_test;

pub use preparation::{Preparation, VoterReports};
pub use requests::{SwitchPlanner, plan_cancellation, plan_finalization};
pub use voters::{SourceVoters, check_change_of_voters};
