//! The steps of a switch, and the faults that are aimed at them.

/// A fault at a step of a switch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Aim {
    pub(super) step: Step,
    pub(super) fault: Fault,
}

/// The progress of a switch, according to the committed entries of both logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Step {
    /// The target is empty.
    Starting,
    /// The target has a part of the rehearsal.
    Rehearsing,
    /// The target has the rehearsal.
    Ready,
    /// The source has ended.
    Barrier,
    /// The target has a part of the first image.
    Copying,
    Adopted,
    Finalized,
    /// Also the end of a dry run.
    Cancelled,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fault {
    Kill(Role),
    PowerCut(Role),
    CutOff(Role),
    FullDisk(Role),
    /// A majority is cut off in the target alone.
    TargetLosesQuorum,
    /// The target's backend fails for good on one node.
    TargetFails,
    /// The node is down or cut off until the switch is finalized without it.
    Absence(Role),
    /// A cancellation races with the barrier, with this outcome.
    Cancel {
        wins: bool,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    /// The source's last active controller.
    SourceLeader,
    TargetLeader,
    /// A node that is neither.
    Follower,
    All,
}

impl Aim {
    #[must_use]
    pub fn all() -> Vec<Self> {
        use Role::{All, Follower, SourceLeader, TargetLeader};
        use Step::{Adopted, Barrier, Cancelled, Copying, Finalized, Ready, Rehearsing, Starting};

        let mut all = Vec::new();
        let mut add = |steps: &[Step], faults: &[Fault]| {
            all.extend(steps.iter().flat_map(|&step| faults.iter().map(move |&fault| Self { step, fault })));
        };
        let with_target = [Rehearsing, Ready, Barrier, Copying, Adopted, Finalized, Cancelled];
        for role in [SourceLeader, TargetLeader, Follower, All] {
            let crashes = [Fault::Kill(role), Fault::PowerCut(role)];
            add(&with_target, &crashes);
            if role != TargetLeader {
                add(&[Starting], &crashes);
            }
        }
        add(
            &[Rehearsing, Ready, Barrier, Copying, Adopted],
            &[Fault::CutOff(SourceLeader), Fault::CutOff(TargetLeader), Fault::TargetLosesQuorum],
        );
        add(&[Starting, Barrier, Adopted], &[Fault::FullDisk(Follower), Fault::FullDisk(All)]);
        add(&[Barrier, Copying], &[SourceLeader, TargetLeader, Follower].map(Fault::Absence));
        add(&[Rehearsing], &[Fault::TargetFails]);
        add(&[Ready], &[true, false].map(|wins| Fault::Cancel { wins }));
        all
    }
}
