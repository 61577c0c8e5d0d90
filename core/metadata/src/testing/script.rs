//! Plays scenario scripts. Each line is a step, the lines with `>` after it are its expected output, and `#` begins a comment.

use std::{
    fs,
    panic::{AssertUnwindSafe, catch_unwind},
    time::Duration,
};

/// Plays each `.txt` file of a directory on a `new` state, and fails with the first difference of each. `step` gets the
/// words of a line and returns its output.
pub fn check<S>(directory: &str, new: impl Fn() -> S, step: impl Fn(&mut S, &[&str]) -> Vec<String>) {
    #[expect(clippy::disallowed_methods, reason = "UPDATE_SCENARIOS=1 writes the output into the scripts")]
    let is_update = std::env::var("UPDATE_SCENARIOS").is_ok();
    let paths = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let paths: Vec<_> = paths.filter(|path| path.extension().is_some_and(|end| end == "txt")).collect();
    assert!(!paths.is_empty(), "{directory} has no scripts");
    let mut failures = Vec::new();
    for path in paths {
        let (text, mut state) = (fs::read_to_string(&path).unwrap(), new());
        let result = play(&text, &mut |words| step(&mut state, words));
        let failure = match result {
            Ok(played) if is_update => fs::write(&path, played).err().map(|error| error.to_string()),
            Ok(played) => first_difference(&text, &played),
            Err(line) => Some(format!("{line}: this step has panicked")),
        };
        failures.extend(failure.map(|failure| format!("{}:{failure}", path.display())));
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// Returns the script with the actual output, or the number of the line that has panicked.
fn play(text: &str, step: &mut dyn FnMut(&[&str]) -> Vec<String>) -> Result<String, usize> {
    let mut played = String::new();
    for (number, line) in (1_usize..).zip(text.lines()).filter(|(_, line)| !line.starts_with('>')) {
        played.extend([line, "\n"]);
        let words: Vec<&str> = line.split('#').next().unwrap_or_default().split_whitespace().collect();
        if !words.is_empty() {
            let output = catch_unwind(AssertUnwindSafe(|| step(&words))).map_err(|_| number)?;
            played.extend(output.iter().flat_map(|line| ["> ", line, "\n"]));
        }
    }
    Ok(played)
}

fn first_difference(expected: &str, actual: &str) -> Option<String> {
    let same = expected.lines().zip(actual.lines()).take_while(|(one, other)| one == other).count();
    let [wanted, found] = [expected, actual].map(|text| text.lines().nth(same).unwrap_or_default());
    (expected != actual).then(|| format!("{}: expected {wanted:?}, found {found:?}", same + 1))
}

/// Parses a time such as `30s`.
pub fn duration(text: &str) -> Duration {
    let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap());
    let number: u64 = number.parse().unwrap();
    match unit {
        "ms" => Duration::from_millis(number),
        "s" => Duration::from_secs(number),
        "min" => Duration::from_mins(number),
        "h" => Duration::from_hours(number),
        "d" => Duration::from_hours(24 * number),
        other => panic!("unknown unit {other}"),
    }
}
