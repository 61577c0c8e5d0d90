//! The side of the child process.

use std::{
    collections::HashMap,
    io::{self, Read as _, Write as _},
    os::unix::net::UnixStream,
    sync::Arc,
    time::Duration,
};

use quorate_consensus::runtime::Clock;

use super::messages::{Decoded, Job, Request, Search, take_record};
use crate::{
    Conditions, DecodedRecord, Encoder, Matcher, Part, Verdict, View,
    plan::Planner,
    registry::Registered,
    schema::on_compiler_thread,
    source::{Loaded, Source},
};

/// Then the child exits, which returns its memory.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// After this time a child responds with the verdicts so far, and serves another search.
const TIME_SLICE: Duration = Duration::from_millis(10);
/// Searches take turns, and a filter takes milliseconds to parse.
const MATCHERS_MAX: usize = 16;

/// Serves the requests of a parent until it closes the socket or is idle. The caller limits the memory of its process first.
pub fn serve_decoder(mut socket: UnixStream) -> io::Result<()> {
    socket.set_read_timeout(Some(IDLE_TIMEOUT))?;
    let (mut known, mut matchers) = (HashMap::<u64, Arc<Source>>::new(), Vec::new());
    while let Ok(header) = read_frame(&mut socket) {
        let (Request { job, schemas, sources }, body) =
            (serde_json::from_slice(&header)?, read_frame(&mut socket)?);
        if !sources.is_empty() {
            // The compiled schemas may have left no memory for that thread. The parent then repeats the request with a new child.
            on_compiler_thread(|| Ok(())).map_err(io::Error::other)?;
        }
        known.extend(sources.into_iter().map(|source| (source.number, Arc::new(source))));
        let find =
            |number| known.get(&number).cloned().ok_or_else(|| "the decoder lacks a schema".to_owned());
        let schemas = Vec::from_iter(schemas.into_iter().map(|number| number.and_then(find)));
        let source = |position: usize| schemas.get(position)?.as_ref().ok();
        let encoder = |format: String, id, position| {
            let schema = source(position).map(|source| Registered { id, source: source.clone() });
            Encoder::new(&format.parse()?, schema, None)
        };
        let response = match job {
            Job::Decode { search, view, matches_max } => serde_json::to_vec(
                &matcher(&mut matchers, &search.conditions)
                    .and_then(|matcher| decode(&search, matcher, &schemas, &body, &view, matches_max)),
            ),
            Job::Encode { format, id, text, prefix_bytes, own_format } => {
                let reader = own_format.and_then(|format| encoder(format, None, 1).ok());
                serde_json::to_vec(&encoder(format, id, 0).and_then(|encoder| match prefix_bytes {
                    Some(prefix_bytes) => encoder.encode_edit(text.as_bytes(), &body, prefix_bytes, reader),
                    None => encoder.encode(text.as_bytes()),
                }))
            }
            Job::Describe { format } => serde_json::to_vec(&encoder(format, None, 0).map(|encoder| {
                let text = source(0).map_or("", |source| &source.text);
                let template = encoder.message.and_then(|message| message.template(text));
                (text, template.map(|template| format!("{template:#}")).unwrap_or_default())
            })),
        }?;
        socket.write_all(&[&(response.len() as u32).to_be_bytes(), &response[..]].concat())?;
    }
    Ok(())
}

fn read_frame(socket: &mut UnixStream) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    socket.read_exact(&mut length)?;
    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
    socket.read_exact(&mut frame).map(|()| frame)
}

/// The last of `recent` is the newest.
fn matcher<'a>(recent: &'a mut Vec<Matcher>, conditions: &Conditions) -> Result<&'a mut Matcher, String> {
    let matcher = match recent.iter().position(|known| known.conditions == *conditions) {
        Some(position) => recent.remove(position),
        None => Matcher::new(conditions)?,
    };
    recent.drain(..recent.len().saturating_sub(MATCHERS_MAX - 1));
    Ok(recent.push_mut(matcher))
}

fn decode(
    Search { topic, formats: [key, value], .. }: &Search,
    matcher: &mut Matcher,
    schemas: &[Loaded],
    mut body: &[u8],
    view: &View,
    mut matches_max: usize,
) -> Result<Decoded, String> {
    let file = |position: usize| schemas.get(position)?.as_deref().ok();
    let key = Planner::new(topic, Part::Key, &key.parse()?, file(0))?;
    let value = Planner::new(topic, Part::Value, &value.parse()?, file(1))?;
    // The time of a compilation would use up the budget of a live tail.
    schemas.iter().flatten().for_each(|source| drop(source.schema()));
    let (topic, clock, mut decoded) = (Arc::<str>::from(topic.as_str()), Clock::system(), Decoded::default());
    let begun = clock.now();
    while !body.is_empty() && (decoded.count == 0 || (matches_max > 0 && decoded.busy < TIME_SLICE)) {
        let (input, is_match, named) =
            take_record(&mut body).ok_or("the decoder has received a malformed record")?;
        let [of_key, of_value] = named.map(|position| schemas.get(position).cloned());
        let (key, value) = (key.field(&input.record, of_key), value.field(&input.record, of_value));
        let record = DecodedRecord::new(topic.clone(), &input, key, value);
        match if is_match { Verdict::Match(()) } else { matcher.check(&record) } {
            Verdict::Match(()) => {
                matches_max = matches_max.saturating_sub(1);
                decoded.verdicts.push((decoded.count, Verdict::Match(view.of(&record).into())));
            }
            Verdict::Unreadable(reason) => {
                decoded.verdicts.push((decoded.count, Verdict::Unreadable(reason)))
            }
            Verdict::Mismatch => {}
        }
        (decoded.count, decoded.busy) = (decoded.count + 1, clock.now().since(begun));
    }
    Ok(Decoded { presence: matcher.take_presence(), ..decoded })
}
