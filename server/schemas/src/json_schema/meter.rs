//! Limits the steps, the time and the stack of a validation.
//!
//! References let a small schema take exponential time, or recurse through thousands of subschemas, and `boon` has no
//! limits. Its only callback is the check of a `format`. So every subschema gets one of the formats here,
//! which count the work and unwind when it exceeds the limit.

use std::{
    cell::Cell,
    error::Error,
    panic::{self, AssertUnwindSafe},
    time::Duration,
};

use boon::{Compiler, Format};
use quorate_consensus::runtime::{Clock, Moment};
use serde_json::Value;

const STEPS_MIN: usize = 20_000;
const STEPS_PER_PAYLOAD_BYTE: usize = 50;
/// A step can also leave an error of a few hundred bytes.
const STEPS_MAX: usize = 1_000_000;
/// An error with its place in the value takes up to 3 KiB.
pub(super) const EXPLANATION_STEPS: usize = 50_000;
/// Steps differ in their time, above all those with patterns.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Half of the stack of a thread.
const STACK_BYTES_MAX: usize = 1 << 20;
const STRING_BYTES_PER_STEP: usize = 256;

/// The formats with their numbers of steps.
const FORMATS: [(usize, Format); 6] = [
    (1, Format { name: "steps-1", func: count::<1> }),
    (4, Format { name: "steps-4", func: count::<4> }),
    (16, Format { name: "steps-16", func: count::<16> }),
    (128, Format { name: "steps-128", func: count::<128> }),
    (1024, Format { name: "steps-1024", func: count::<1024> }),
    (16384, Format { name: "steps-16384", func: count::<16384> }),
];

thread_local! {
    static STEPS_LEFT: Cell<usize> = const { Cell::new(0) };
    static DEADLINE: Cell<Moment> = const { Cell::new(Moment(0)) };
    static STACK_START: Cell<usize> = const { Cell::new(0) };
}

struct Exceeded(&'static str);

pub(super) fn install(compiler: &mut Compiler) {
    compiler.enable_format_assertions();
    for (_, format) in FORMATS {
        compiler.register_format(format);
    }
}

/// Returns the format for a subschema with this many branches and other entries.
pub(super) fn format_for(entries: usize) -> &'static str {
    let fitting = FORMATS.iter().rev().find(|(steps, _)| *steps <= entries.saturating_mul(2));
    fitting.map_or("steps-1", |(_, format)| format.name)
}

pub(super) fn steps_for(payload_bytes: usize) -> usize {
    payload_bytes.saturating_mul(STEPS_PER_PAYLOAD_BYTE).saturating_add(STEPS_MIN).min(STEPS_MAX)
}

pub(super) fn run<T>(steps: usize, validate: impl FnOnce() -> T) -> Result<T, String> {
    STEPS_LEFT.set(steps);
    DEADLINE.set(Clock::system().now().plus(TIMEOUT));
    STACK_START.set(stack_position());
    panic::catch_unwind(AssertUnwindSafe(validate)).or_else(|panic| match panic.downcast::<Exceeded>() {
        Ok(exceeded) => {
            Err(format!("the validation against the JSON Schema exceeds the limit of its {}", exceeded.0))
        }
        Err(other) => panic::resume_unwind(other),
    })
}

fn count<const STEPS: usize>(value: &Value) -> Result<(), Box<dyn Error>> {
    let size = match value {
        Value::Array(items) => items.len(),
        Value::Object(members) => members.len(),
        Value::String(text) => text.len() / STRING_BYTES_PER_STEP,
        _ => 0,
    };
    // Unlike a panic, `resume_unwind` prints nothing.
    if STACK_START.get().abs_diff(stack_position()) > STACK_BYTES_MAX {
        panic::resume_unwind(Box::new(Exceeded("depth")));
    }
    if Clock::system().now() > DEADLINE.get() {
        panic::resume_unwind(Box::new(Exceeded("time")));
    }
    match STEPS_LEFT.get().checked_sub(STEPS + size) {
        Some(left) => STEPS_LEFT.set(left),
        None => panic::resume_unwind(Box::new(Exceeded("steps"))),
    }
    Ok(())
}

fn stack_position() -> usize {
    let marker = 0_u8;
    std::ptr::from_ref(std::hint::black_box(&marker)).addr()
}
