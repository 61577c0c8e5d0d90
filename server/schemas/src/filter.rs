//! Selects records by an expression in the Common Expression Language (CEL).

mod functions;
mod regexes;
mod rewrite;
mod variables;

use std::{fmt, sync::Arc, time::Duration};

use cel::{
    Context, Deadline, Env, ExecutionError, IdedExpr, ParseErrors, RuntimeOptions, Value,
    common::types::NULL_TYPE,
};

use self::{
    functions::COPIED_BYTES_MAX,
    variables::{Path, Variables},
};
use crate::{DecodedRecord, escape::escape_controls, schema::on_compiler_thread};

/// The time of the parser grows faster than the text.
const LENGTH_MAX: usize = 2048;
/// The parser and the interpreter recurse with large frames.
const NESTING_MAX: u16 = 24;
const ITERATIONS_MAX: u64 = 100_000;
const EVALUATION_TIMEOUT: Duration = Duration::from_millis(50);
const MESSAGE_CHARS_MAX: usize = 200;

/// An expression over `key`, `value`, `headers`, `partition`, `offset` and `timestamp`.
#[derive(Clone)]
pub struct Filter(Arc<Compiled>);

struct Compiled {
    text: String,
    env: Arc<Env>,
    expression: IdedExpr,
    /// The parts of a record that the expression uses.
    paths: Vec<Path>,
}

impl Filter {
    /// The error has the position of a syntax error, or of an unknown variable or function.
    pub fn parse(text: &str) -> Result<Self, String> {
        if text.len() > LENGTH_MAX {
            return Err(format!("the filter is longer than {LENGTH_MAX} bytes"));
        }
        on_compiler_thread(|| Self::compile(text))
    }

    /// A record that lacks a field, or has null in it, does not match.
    ///
    /// # Errors
    /// For this record, the types do not fit, a limit is exceeded, or a key or value that is needed cannot be decoded.
    pub fn matches(&self, record: &DecodedRecord<'_>) -> Result<bool, String> {
        self.check(record, &mut Vec::new())
    }

    /// The names of the fields of [`Filter::check`].
    pub(crate) fn fields(&self) -> impl Iterator<Item = String> {
        self.0.paths.iter().map(Path::name)
    }

    /// As [`Filter::matches`], and notes for each field whether a readable record has it.
    pub(crate) fn check(
        &self,
        record: &DecodedRecord<'_>,
        presence: &mut Vec<Option<bool>>,
    ) -> Result<bool, String> {
        let mut variables = Variables::new(record, &self.0.paths, self.0.text.is_ascii());
        // The time includes decoding and other processes, so one timeout proves little.
        let result = match self.evaluate(&mut variables) {
            Err(ExecutionError::Interrupted) => self.evaluate(&mut variables),
            result => result,
        };
        if functions::has_copied_too_much() {
            return Err(format!(
                "the filter builds more than {} MiB of strings and lists",
                COPIED_BYTES_MAX >> 20
            ));
        }
        let problem = variables.problem();
        if problem.is_none() {
            variables.note_presence(presence);
        }
        match result {
            Ok(Value::Bool(true)) => Ok(true),
            Err(ExecutionError::Interrupted) => {
                Err(format!("the filter takes more than {} ms for a record", EVALUATION_TIMEOUT.as_millis()))
            }
            _ if let Some(problem) = problem => Err(problem),
            Ok(Value::Bool(false) | Value::Null) => Ok(false),
            Ok(other) => Err(format!("the filter results in a {}, not in true or false", other.type_of())),
            Err(error) if is_absent(&error) => Ok(false),
            Err(error) => Err(format!("the filter has failed: {}", shorten(&error.to_string()))),
        }
    }

    fn compile(text: &str) -> Result<Self, String> {
        let mut env = functions::environment().map_err(|error| error.to_string())?;
        env.set_options(RuntimeOptions::default().with_max_iterations(ITERATIONS_MAX));
        let parser = env.parser().enable_optional_syntax(false).enable_ident_escape_syntax(true);
        let parser = parser.max_recursion_depth(NESTING_MAX).error_recovery_limit(1);
        let parsed = parser.parse_with_source_info(text);
        let (mut expression, source) = parsed.map_err(|errors| syntax_error(text, &errors))?;
        let paths = rewrite::rewrite(&mut expression, &mut env).map_err(|(id, reason)| {
            let start = source.offset_for(id).map_or(0, |(start, _)| start as usize);
            invalid_at(text, text.get(..start).map_or(start, |before| before.chars().count()), &reason)
        })?;
        Ok(Self(Arc::new(Compiled { text: text.to_owned(), env: Arc::new(env), expression, paths })))
    }

    fn evaluate(&self, variables: &mut Variables<'_>) -> Result<Value, ExecutionError> {
        functions::reset_copied_bytes();
        let deadline = Deadline::after(EVALUATION_TIMEOUT);
        variables.set_deadline(deadline);
        let mut context = Context::with_env(self.0.env.clone());
        context.set_interrupt(&deadline);
        context.set_variable_resolver(variables);
        let result = context.resolve(&self.0.expression);
        if variables.has_timed_out() { Err(ExecutionError::Interrupted) } else { result }
    }
}

impl fmt::Debug for Filter {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Filter").field(&self.0.text).finish()
    }
}

/// Returns true if the expression has used a field that is missing or null.
fn is_absent(error: &ExecutionError) -> bool {
    match error {
        ExecutionError::UndeclaredReference(_)
        | ExecutionError::NoSuchKey(_)
        | ExecutionError::IndexOutOfBounds(_) => true,
        ExecutionError::NoSuchOverload(overload) => {
            overload.function() == "_._"
                || overload.argument_types().iter().any(|name| name == NULL_TYPE.name())
        }
        ExecutionError::UnexpectedType { got, .. } => got == NULL_TYPE.name(),
        _ => false,
    }
}

fn syntax_error(text: &str, errors: &ParseErrors) -> String {
    let Some(error) = errors.errors.iter().min_by_key(|error| (error.pos.0 < 1, error.pos)) else {
        return "invalid filter".to_owned();
    };
    if errors.errors.iter().any(|error| error.msg.to_lowercase().contains("recursion")) {
        return format!("the filter is nested more than {NESTING_MAX} levels deep");
    }
    let [line, column] = [error.pos.0, error.pos.1].map(|number| usize::try_from(number - 1).unwrap_or(0));
    let position =
        text.split_inclusive('\n').take(line).map(|line| line.chars().count()).sum::<usize>() + column;
    // The parser's own messages list the tokens of its grammar.
    let reason = match text.chars().skip(position).take(20).collect::<String>() {
        _ if !error.msg.starts_with("Syntax error") => error.msg.clone(),
        rest if rest.trim().is_empty() => "the expression is incomplete".to_owned(),
        rest if rest.starts_with('=') => "use == to compare".to_owned(),
        rest if ["and ", "or "].iter().any(|word| rest.to_lowercase().starts_with(word)) => {
            "use && and || to combine conditions".to_owned()
        }
        rest => format!("syntax error at: {rest}"),
    };
    invalid_at(text, position, &reason)
}

fn invalid_at(text: &str, position: usize, reason: &str) -> String {
    format!("invalid filter at character {}: {}", position.min(text.chars().count()) + 1, shorten(reason))
}

/// Makes a message that quotes a record or an expression fit for one line.
fn shorten(message: &str) -> String {
    let line: String =
        message.chars().take(MESSAGE_CHARS_MAX).map(|c| if c.is_control() { ' ' } else { c }).collect();
    escape_controls(line)
}
